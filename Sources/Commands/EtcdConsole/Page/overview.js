// The first screen: is the cluster well?

/** @import { Finding, Level, Member, Overview } from "./api.js" */
/** @import { View } from "./parts.js" */
import { call } from "./api.js";
import { Chart } from "./chart.js";
import { cluster, moodOf, observeCluster, refreshCluster } from "./cluster.js";
import { fill, h, icon, refill } from "./dom.js";
import { capitalized, clock, number, size } from "./format.js";
import {
  badge,
  button,
  card,
  command,
  errorState,
  explained,
  facts,
  loadingState,
  meter,
  table,
  toast,
} from "./parts.js";

/** From worst to best. @type {Level[]} */
const LEVELS = ["critical", "warning", "unchecked", "note", "ok", "skipped"];
const VERDICTS = {
  ok: "is healthy",
  unchecked: "could not be checked in full",
  warning: "needs attention",
  critical: "needs attention now",
};
/** These have cards of their own while they are no fault. */
const FEATURED = { alarms: "Alarms", backup: "Backup" };

/** A member that cannot be asked leaves most checks open, but only that of the members says why. @param {Finding} finding */
const isFault = ({ level, check }) =>
  level === "critical" || level === "warning" || (level === "unchecked" && check === "members");

/** @param {Finding} finding @returns {Finding} */
function explainSkipped(finding) {
  const text =
    finding.check === "hashes" ? "Compared on request, since members read their whole store for it." : "Looking…";
  return finding.level === "skipped" ? { ...finding, text } : finding;
}

/** @param {Member} member @param {number} place */
function memberRow({ id, name, url, role, isServing, version, lag, size: total, sizeInUse = 0, quota }, place) {
  const title = h("strong", {}, h("i", { class: `dot series-${place % 7}` }), name || "Not started");
  const limit = quota && quota > 0 ? quota : undefined;
  const whole = limit ?? total ?? 1;
  return [
    h("div", { class: "member" }, title, h("small", { class: "mono" }, id)),
    badge(capitalized(role), !isServing ? "critical" : role === "leader" ? "accent" : ""),
    h("span", { class: "mono muted" }, url ?? "–"),
    version || "–",
    lag === undefined ? "–" : lag ? badge(`${number(lag)} entries`, "warning") : "None",
    total === undefined
      ? "–"
      : h(
          "div",
          { class: "usage" },
          h(
            "span",
            {},
            size(total),
            h("small", {}, `${limit ? ` of ${size(limit)}` : ""} · ${size(sizeInUse)} in use`),
          ),
          meter(sizeInUse / whole, (total - sizeInUse) / whole),
        ),
  ];
}

/** @param {Finding} finding @param {boolean} isNamed */
function findingRow({ check, level, text, commands }, isNamed = true) {
  const mark = h("span", { class: "mark", role: "img", "aria-label": level }, icon(level));
  const name = isNamed && h("strong", {}, capitalized(check));
  return h("li", { class: `finding ${level}` }, mark, name, h("div", {}, h("p", {}, text), ...commands.map(command)));
}

/** @param {Finding[]} findings */
function findingList(findings, isNamed = true) {
  const sorted = findings.toSorted((one, other) => LEVELS.indexOf(one.level) - LEVELS.indexOf(other.level));
  return h("ul", { class: "findings" }, ...sorted.map((finding) => findingRow(finding, isNamed)));
}

/** @type {View} */
export function overviewView(root, _, signal) {
  const [verdict, numbers, faults, members, featured, checks, compared] = Array.from({ length: 7 }, () => h("div"));
  const unmeasured = "The members' metrics cannot be read.";
  const charts = {
    writes: new Chart("Writes", "per second", "No member responds."),
    reads: new Chart("Reads", "per second", unmeasured),
    latency: new Chart("Linearizable read", "ms", "No read succeeds."),
    sync: new Chart("WAL fsync, 99th percentile", "ms", "No write has been measured."),
  };
  const compare = button("Compare hashes", async () => {
    compare.disabled = true;
    await call("hashes", {}, signal).then(
      refreshCluster,
      (error) => signal.aborted || toast(explained(error), "warning"),
    );
    compare.disabled = false;
  });
  [verdict.className, featured.className, compared.className] = ["verdict", "featured", "muted"];
  const page = h(
    "div",
    { class: "page" },
    h("header", { class: "heading" }, verdict, numbers),
    faults,
    card("Members", null, h("div", { class: "members" }, members)),
    h("div", { class: "charts" }, ...Object.values(charts).map((chart) => chart.element)),
    h("div", { class: "columns" }, card("Doctor", h("div", { class: "actions" }, compared, compare), checks), featured),
  );

  /** @param {Overview} overview */
  function draw({ level, findings, samples, ...overview }) {
    const mood = moodOf(level);
    const quorum = findings.find((finding) => finding.check === "quorum");
    refill(
      verdict,
      h("span", { class: `emblem ${mood}` }, icon(mood)),
      h(
        "div",
        {},
        h("h1", {}, `The cluster ${VERDICTS[mood]}`),
        h("p", {}, quorum?.text.split(/(?<=\.) /, 2).join(" ")),
      ),
    );
    refill(numbers, facts({ Revision: overview.revision, Cluster: overview.cluster }));
    refill(faults, findings.some(isFault) && card("What to do", null, findingList(findings.filter(isFault))));
    refill(
      members,
      overview.members.length
        ? table(["Member", "Role", "Endpoint", "Version", "Lag", "Database"], overview.members.map(memberRow))
        : h("p", { class: "blank" }, "No member responds."),
    );
    refill(
      checks,
      findingList(findings.filter((finding) => !isFault(finding) && !(finding.check in FEATURED)).map(explainSkipped)),
    );
    refill(compared, overview.hashesCompared ? `Compared at ${clock(overview.hashesCompared)}` : "");
    refill(
      featured,
      ...Object.entries(FEATURED).map(([check, title]) => {
        const own = findings.filter((finding) => finding.check === check);
        const brief = own.map((one) =>
          isFault(one) ? { ...one, text: "See “What to do” above.", commands: [] } : one,
        );
        return card(title, null, findingList(own.some(isFault) ? brief.filter(isFault).slice(0, 1) : brief, false));
      }),
    );
    const times = samples.map((sample) => sample.time);
    for (const name of /** @type {const} */ (["writes", "reads"])) {
      charts[name].show(times, [{ name: capitalized(name), values: samples.map((sample) => sample[name]) }]);
    }
    for (const name of /** @type {const} */ (["latency", "sync"])) {
      const of = (/** @type {Member} */ { id }) => samples.map((sample) => sample[name][id]);
      charts[name].show(
        times,
        overview.members.map((member) => ({ name: member.name, values: of(member) })),
      );
    }
  }

  observeCluster(() => {
    // What was known a while ago must not pass for the present.
    if (cluster.error) return refill(root, errorState(cluster.error, refreshCluster));
    if (!cluster.overview) return refill(root, loadingState("Asking the members…"));
    draw(cluster.overview);
    if (!page.isConnected) fill(root, page);
  }, signal);
  return undefined;
}
