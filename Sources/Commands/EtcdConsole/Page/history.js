// A key's versions, each with its difference from the one before, and the way back to it.

/** @import { Pair, Version } from "./api.js" */
/** @import { Bytes } from "./bytes.js" */
import { call, session } from "./api.js";
import { restoreVersion } from "./changes.js";
import { differenceBlock } from "./difference.js";
import { fill, h } from "./dom.js";
import { size } from "./format.js";
import { badge, button, emptyState, explained, load, notice, toast, turns } from "./parts.js";
import { currentRoute, remember } from "./route.js";
import { valuePane } from "./value-pane.js";

/** @param {Version} version @param {Pair | undefined} current */
function label({ revision, pair }, current) {
  if (!pair) return [h("strong", {}, revision), badge("deleted", "critical")];
  const mark =
    revision === current?.modified ? badge("current", "accent") : pair.version === "1" && badge("created", "ok");
  return [
    h("strong", {}, revision),
    mark,
    h("small", {}, `Version ${pair.version} · ${size(pair.value.length)}`),
    pair.lease && h("small", {}, `Lease ${pair.lease}`),
  ];
}

/** @param {Version} version @param {Pair | undefined} before @param {Pair | undefined} current @param {() => void} refresh */
function change({ revision, pair }, before, current, refresh) {
  // The way back from a deletion is to what was deleted.
  const target = pair ?? before;
  const restore = async () => target && (await restoreVersion(target, current)) && refresh();
  const canRestore = target && target.modified !== current?.modified && !session.isReadOnly;
  const action = canRestore && button(`Go back to revision ${target.modified}`, restore, { icon: "undo" });
  const bar = (/** @type {string} */ words) => h("div", { class: "toolbar" }, h("h3", {}, words), action);
  if (!pair) return [bar(`Deleted at revision ${revision}`), before && differenceBlock(before, undefined)];
  if (before) return [bar(`From revision ${before.modified} to ${revision}`), differenceBlock(before, pair)];
  return [
    bar(`${pair.version === "1" ? "Created" : "The oldest known version,"} at revision ${revision}`),
    ...valuePane(pair),
  ];
}

/** @param {Bytes} key @param {Pair | undefined} current @param {AbortSignal} signal @param {() => void} refresh */
export async function historyPane(key, current, signal, refresh) {
  /** @type {Version[]} */
  const versions = [];
  /** @type {HTMLButtonElement[]} */
  const buttons = [];
  const [place, end, turn] = [h("div", { class: "change" }), h("p"), turns(signal)];
  const timeline = h("div", { class: "timeline", role: "group", "aria-label": "Revisions" }, end);
  /** Where the next page begins. @type {string | undefined} */
  let through;
  let isUncertain = false;

  async function fetchPage() {
    const asked = through;
    const page = await call("history", { key, through }, signal);
    if (asked !== through) return;
    through = page.through;
    for (const version of page.versions) {
      const index = versions.push(version) - 1;
      const onclick = () => {
        remember({ revision: version.revision });
        show(index);
      };
      buttons.push(h("button", { type: "button", tabindex: -1, onclick }, ...label(version, current)));
      end.before(buttons[index]);
    }
    const older = button("Older", () => fetchPage().catch((error) => toast(explained(error), "warning")));
    isUncertain ||= page.isUncertain;
    const reason = page.compacted && `History before revision ${page.compacted} has been compacted.`;
    fill(end, isUncertain && "The member has not confirmed that this is all. ", through ? older : reason);
  }

  /** @param {number} index */
  function show(index) {
    for (const [other, element] of buttons.entries()) {
      element.ariaPressed = String(other === index);
      element.tabIndex = other === index ? 0 : -1;
    }
    load(place, turn(), async () => {
      if (index === versions.length - 1 && through) await fetchPage();
      return change(versions[index], versions.at(index + 1)?.pair, current, refresh);
    });
  }

  timeline.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const next = buttons[buttons.findIndex((element) => element.tabIndex === 0) + step];
    next?.focus();
    next?.click();
  });

  await fetchPage();
  // A link may name a revision far below the first page. The list then begins there.
  const { revision = "" } = currentRoute().parameters;
  const isFar = /^\d+$/.test(revision) && through !== undefined && BigInt(revision) <= BigInt(through);
  if (isFar) {
    for (const element of buttons.splice(0)) element.remove();
    [versions.length, through] = [0, revision];
    await fetchPage();
  }
  if (!versions.length) {
    const reason = isFar
      ? `This key was first written after revision ${revision}.`
      : "This key has never been written.";
    return [emptyState("clock", "No version found", end.textContent || reason)];
  }
  const wanted = versions.findIndex((version) => version.revision === revision);
  show(Math.max(0, wanted));
  return [
    isFar && notice("note", `Changes after revision ${revision} are left out. Choose History again to see them.`),
    Boolean(revision) && wanted < 0 && notice("note", `Revision ${revision} is not in this history.`),
    h("div", { class: "history" }, timeline, place),
  ];
}
