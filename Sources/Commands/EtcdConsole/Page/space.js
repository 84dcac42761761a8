// Where the space goes: a map and a table of what `etcdctl du` reports.

/** @import { Usage } from "./api.js" */
/** @import { View } from "./parts.js" */
import { call } from "./api.js";
import { shown } from "./bytes.js";
import { fill, h, styled } from "./dom.js";
import { counted, number, size } from "./format.js";
import {
  card,
  crumbs,
  emptyState,
  facts,
  heading,
  iconButton,
  load,
  meter,
  notice,
  segments,
  table,
  turns,
} from "./parts.js";
import { adjust, link, linkWith } from "./route.js";
import { squarify } from "./treemap.js";

/** @type {Record<string, {label: string, of: (usage: Usage) => number, text: (value: number) => string}>} */
const MEASURES = {
  size: { label: "All bytes", of: (usage) => usage.live + (usage.history ?? 0), text: size },
  live: { label: "Live", of: (usage) => usage.live, text: size },
  history: { label: "History", of: (usage) => usage.history ?? 0, text: size },
  keys: { label: "Keys", of: (usage) => usage.keys, text: (count) => counted(count, "key") },
};

/** @param {string} root @param {Usage} usage @param {Usage[]} unsorted @param {(typeof MEASURES)[string]} measure @param {AbortSignal} signal */
function picture(root, usage, unsorted, measure, signal) {
  const rows = unsorted.toSorted((one, other) => measure.of(other) - measure.of(one));
  const name = (/** @type {Usage} */ { prefix }) =>
    prefix ? shown(prefix.slice(root.length) || prefix) : "All others";
  const target = (/** @type {Usage} */ { prefix, isFolder }) =>
    isFolder ? linkWith({ prefix }) : link("keys", prefix ? { key: prefix } : { prefix: root });
  const showsHistory = measure === MEASURES.size && usage.history !== undefined;
  const weighty = rows.filter((row) => measure.of(row) > 0);
  // The table below has the same links, in an order that suits the keyboard.
  const map = h("div", { class: "treemap", "aria-hidden": true });
  const observer = new ResizeObserver(() => {
    const boxes = squarify(weighty.map(measure.of), { x: 0, y: 0, width: map.clientWidth, height: map.clientHeight });
    const tiles = boxes.map(({ x, y, width, height }, index) => {
      const [row, isRoomy] = [weighty[index], width > 64 && height > 44];
      const amount = measure.text(measure.of(row));
      const tile = h(
        "a",
        {
          class: `tile series-${Math.min(index, 7)}`,
          href: target(row),
          title: `${name(row)}\n${amount}`,
          tabindex: -1,
        },
        isRoomy && h("strong", {}, name(row).match(/[^/]*\/?$/)?.[0]),
        isRoomy && h("span", {}, amount),
      );
      if (showsHistory) styled(tile, { "--history": `${((row.history ?? 0) / measure.of(row)) * 100}%` });
      return styled(tile, { left: `${x}px`, top: `${y}px`, width: `${width}px`, height: `${height}px` });
    });
    fill(map, ...(tiles.length ? tiles : [h("p", { class: "blank" }, "Nothing to draw by this measure.")]));
  });
  observer.observe(map);
  signal.addEventListener("abort", () => observer.disconnect());
  const history = (/** @type {Usage} */ row) => (row.history === undefined ? "–" : size(row.history));
  const cells = rows.map((row, index) => {
    const share = measure.of(row) / (measure.of(usage) || 1);
    return [
      h("a", { class: "mono", href: target(row) }, h("i", { class: `dot series-${Math.min(index, 7)}` }), name(row)),
      h("div", { class: "share" }, meter(share), `${number(share * 100, 1)} %`),
      number(row.keys),
      size(row.live),
      history(row),
    ];
  });
  const totals = facts({ Keys: number(usage.keys), Live: size(usage.live), History: history(usage) });
  const path = crumbs(root, (prefix) => linkWith({ prefix }));
  return [
    h(
      "section",
      { class: "card" },
      h("header", {}, path, totals),
      map,
      showsHistory && h("p", { class: "legend" }, "The hatched part of a tile is history."),
    ),
    card("Largest first", null, table(["Prefix", "Share", ">Keys", ">Live", ">History"], cells)),
  ];
}

/** @type {View} */
export function spaceView(root, first, signal) {
  const [body, turn] = [h("div", { class: "stack" }), turns(signal)];
  let now = first;
  const chosen = () => Object.keys(MEASURES).find((name) => name === now.measure) ?? "size";

  function draw() {
    const [prefix, measure, own] = [now.prefix ?? "", chosen(), turn()];
    const content = async () => {
      const { prefix: level, total, rows } = await call("space", { prefix, measure }, own);
      if (!rows.length) return [emptyState("map", "Nothing is stored here", "No key begins with this prefix.")];
      const note =
        "History is not counted: this member would have to replay too many revisions (etcdctl du --history does that), or has not confirmed that it sent all.";
      return [
        total.history === undefined && notice("note", note),
        ...picture(level, total, rows, MEASURES[measure], own),
      ];
    };
    load(body, own, content, "Adding up the keys…");
  }

  const labels = Object.fromEntries(Object.entries(MEASURES).map(([name, { label }]) => [name, label]));
  const measures = segments("Measure", labels, chosen(), (measure) => adjust({ measure }));
  const subtitle = "Live bytes are the keys as they are now. History is what a compaction would free.";
  fill(
    root,
    h("div", { class: "page" }, heading("Space", subtitle, iconButton("refresh", "Reload", draw, "r"), measures), body),
  );
  draw();
  return (next) => {
    now = next;
    const index = Object.keys(MEASURES).indexOf(chosen());
    for (const [place, choice] of [...measures.children].entries()) choice.ariaPressed = String(place === index);
    draw();
  };
}
