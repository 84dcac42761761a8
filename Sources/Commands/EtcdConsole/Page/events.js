// Changes as they happen.

/** @import { Change } from "./api.js" */
/** @import { View } from "./parts.js" */
import { watch } from "./api.js";
import { shown, typed } from "./bytes.js";
import { cluster, observeCluster } from "./cluster.js";
import { fill, h, refill } from "./dom.js";
import { clock, counted, number, size } from "./format.js";
import {
  badge,
  button,
  emptyState,
  errorState,
  heading,
  keyLink,
  loadingState,
  searchField,
  table,
  turns,
} from "./parts.js";
import { adjust } from "./route.js";

/** The newest events, which stay on the page. */
const KEPT = 300;
const HEADINGS = ["Seen at", "Change", "Key", ">Size", ">Revision"];
const COLOURS = { created: "ok", modified: "", deleted: "critical" };

/** @type {View} */
export function eventsView(root, first, signal) {
  const turn = turns(signal);
  const [body, status] = [h("section", { class: "card events", "aria-label": "Events" }), h("p", { class: "muted" })];
  const list = table(HEADINGS, []);
  /** What is not drawn yet, the oldest first. @type {(Change & {time: number})[]} */
  let waiting = [];
  let [isPaused, isWatching, seen, skipped] = [false, false, 0, 0];

  function draw() {
    const omitted = skipped ? `, of which ${number(skipped)} came too fast to list` : "";
    // A watch waits for its cluster without a word, which would look like a quiet store.
    const isCutOff = cluster.error || cluster.overview?.members.every((member) => !member.isServing);
    const state = isPaused ? "Paused" : isCutOff ? "Waiting for the cluster" : "Live";
    refill(status, badge(state, state === "Live" ? "ok" : "warning"), ` ${counted(seen, "event")}${omitted}`);
    if (isPaused || !waiting.length) return;
    const rows = waiting
      .reverse()
      .map(({ time, kind, key, revision, size: bytes }) => [
        h("span", { class: "muted" }, clock(time)),
        badge(kind, COLOURS[kind]),
        keyLink(key, { tab: "history", revision }),
        kind === "deleted" ? "–" : size(bytes),
        revision,
      ]);
    waiting = [];
    const [kept] = list.tBodies;
    kept.prepend(...table(HEADINGS, rows).tBodies[0].rows);
    while (kept.rows.length > KEPT) kept.deleteRow(-1);
    if (!list.isConnected) fill(body, list);
  }

  /** @param {string} prefix */
  async function follow(prefix) {
    const own = turn();
    [isWatching, waiting, seen, skipped] = [false, [], 0, 0];
    fill(list.tBodies[0]);
    fill(status);
    fill(body, loadingState());
    try {
      await watch(prefix, own, (changes) => {
        if (isWatching && !changes.events.length) return;
        if (!isWatching)
          fill(body, emptyState("bolt", "Waiting for changes", "Puts and deletes appear here as they happen."));
        isWatching = true;
        seen += changes.events.length + changes.skipped;
        skipped += changes.skipped;
        waiting = waiting.concat(changes.events.map((event) => ({ ...event, time: Date.now() / 1000 }))).slice(-KEPT);
        draw();
      });
    } catch (error) {
      if (own.aborted) return;
      isWatching = false;
      fill(status);
      fill(
        body,
        errorState(error, () => follow(prefix)),
      );
    }
  }

  const toggle = () => {
    isPaused = !isPaused;
    pause.textContent = isPaused ? "Resume" : "Pause";
    draw();
  };
  const pause = button("Pause", toggle, { key: "p" });
  const filter = searchField("Prefix", shown(first.prefix ?? ""), (text) => adjust({ prefix: typed(text) }));
  const head = heading("Events", "Every change from now on, the newest first.", pause);
  fill(root, h("div", { class: "page" }, head, h("div", { class: "toolbar" }, filter.element, status), body));
  follow(first.prefix ?? "");
  observeCluster(() => isWatching && draw(), signal);
  return ({ prefix = "" }) => {
    if (document.activeElement !== filter.input) filter.input.value = shown(prefix);
    follow(prefix);
  };
}
