// The view of keys: the list on the left, a key or folder on the right.

/** @import { Parameters, View } from "./parts.js" */
import { session } from "./api.js";
import { foldersOf, shown, typed } from "./bytes.js";
import { createKey } from "./changes.js";
import { fill, h } from "./dom.js";
import { showFolder, showKey } from "./key-detail.js";
import { KeyList } from "./key-list.js";
import { button, emptyState, iconButton, searchField, segments, turns } from "./parts.js";
import { adjust, go, linkWith } from "./route.js";

/** The folders that are opened to show a selected key. Each costs a request. */
const DEEPEST_OPENED = 32;

/** @type {View} */
export function keysView(root, first, signal) {
  let now = first;
  /** @type {KeyList} */
  let list;
  /** @type {Set<string>} */
  const open = new Set();
  const [listTurn, detailTurn] = [turns(signal), turns(signal)];
  const [listPlace, options] = [h("div", { class: "list-place" }), h("div", { class: "options" })];
  const detail = h("section", { class: "detail", "aria-label": "Details" });
  const search = searchField("Search", "", (text) => adjust({ search: typed(text) }));
  search.input.addEventListener("keydown", (event) => event.key === "ArrowDown" && list.focus());

  /** @param {Parameters} choice */
  const choose = (choice) => go(linkWith({ key: undefined, folder: undefined, revision: undefined, ...choice }));

  function drawList() {
    const { prefix = "", search: text, scope, layout } = now;
    const query =
      text && scope === "prefix"
        ? { prefix: text, folds: false }
        : { prefix, folds: !text && layout !== "list", search: text, inValues: scope === "values" };
    const hadFocus = listPlace.contains(document.activeElement);
    list = new KeyList(
      query,
      open,
      ({ key, count }) => choose(count === undefined ? { key } : { folder: key }),
      listTurn(),
    );
    fill(listPlace, list.element);
    if (hadFocus) list.focus();
  }

  function drawOptions() {
    const hadFocus = options.contains(document.activeElement);
    const scopes = { keys: "In keys", values: "In values", prefix: "Prefix" };
    fill(
      options,
      now.search
        ? segments("Where to search", scopes, now.scope ?? "keys", (scope) => adjust({ scope }))
        : segments("Layout", { tree: "Tree", list: "List" }, now.layout ?? "tree", (layout) => adjust({ layout })),
      now.prefix &&
        h(
          "a",
          { class: "badge accent mono", href: linkWith({ prefix: undefined }), title: "Show all keys" },
          `${shown(now.prefix)} ×`,
        ),
    );
    if (hadFocus) /** @type {HTMLElement | null} */ (options.querySelector("[aria-pressed=true]"))?.focus();
  }

  function drawDetail() {
    const turn = detailTurn();
    if (now.key) showKey(detail, now.key, now, turn, refreshAfterChange);
    else if (now.folder) showFolder(detail, now.folder, turn, refreshAfterChange);
    else
      fill(
        detail,
        emptyState("key", "No key is selected", "Choose one to see its value, its history and who may read it."),
      );
  }

  function mark() {
    const target = now.key ?? now.folder ?? "";
    for (const folder of foldersOf(now.key ? target : target.slice(0, -1)).slice(0, DEEPEST_OPENED)) open.add(folder);
    list.select(target, !now.key);
  }

  function refresh() {
    drawList();
    mark();
    drawDetail();
  }

  /** The button that had the focus is replaced. */
  function refreshAfterChange() {
    refresh();
    list.focus();
  }

  async function create() {
    const key = await createKey(now.folder ?? foldersOf(now.key ?? "").at(-1) ?? now.prefix ?? "");
    if (key === null || signal.aborted) return;
    if (key === now.key) return refresh();
    drawList();
    choose({ key, tab: undefined });
  }

  const head = h(
    "header",
    {},
    h("h1", {}, "Keys"),
    iconButton("refresh", "Reload", refresh, "r"),
    !session.isReadOnly && button("New key", create, { icon: "plus", key: "n" }),
  );
  fill(
    root,
    h("div", { class: "split" }, h("div", { class: "browser" }, head, search.element, options, listPlace), detail),
  );
  search.input.value = shown(now.search ?? "");
  if (now.folder) open.add(now.folder);
  drawOptions();
  refresh();

  return (next) => {
    const before = now;
    now = next;
    const changed = (/** @type {string[]} */ ...names) => names.some((name) => before[name] !== now[name]);
    if (changed("search") && document.activeElement !== search.input) search.input.value = shown(now.search ?? "");
    const isNewList = changed("prefix", "search", "scope", "layout");
    drawOptions();
    if (isNewList) drawList();
    if (isNewList || changed("key", "folder")) mark();
    if (changed("key", "folder", "tab", "revision")) drawDetail();
  };
}
