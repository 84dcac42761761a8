// Keys as a tree or a list. Pages are fetched as they scroll into view, and only the rows in view are elements.

/** @import { Entry } from "./api.js" */
/** @import { Bytes } from "./bytes.js" */
import { call } from "./api.js";
import { shown } from "./bytes.js";
import { fill, h, icon, styled } from "./dom.js";
import { counted, number } from "./format.js";
import { emptyState, errorState, explained, loadingState } from "./parts.js";

/** @typedef {{prefix: Bytes, folds: boolean, search?: Bytes, inValues?: boolean}} Query */
/** What is known of one prefix. @typedef {{prefix: Bytes, entries: Entry[], next?: Bytes, chunk?: number, isComplete: boolean, isLoading: boolean, error?: unknown}} Folder */
/** A row without an entry stands for what is still to be fetched. @typedef {{folder: Folder, depth: number, entry?: Entry}} Row */

const ROW_HEIGHT = 28;
/** The rows drawn beyond each edge, so that scrolling shows no gap. */
const MARGIN = 12;
/** Browsers cap an element's height, Firefox at 17 million pixels. A filter reaches the keys beyond. */
const MOST_ROWS = 500_000;
/** How many pages are fetched to find the selected key in its folder. */
const REVEALING_PAGES = 10;

export class KeyList {
  /** @type {Map<Bytes, Folder>} */
  #folders = new Map();
  /** @type {Row[]} */
  #rows = [];
  /** The elements in view, by row; kept so that a redraw does not swallow a click. @type {Map<number, HTMLElement>} */
  #drawn = new Map();
  #cursor = 0;
  #total = 0;
  #scanned = 0;
  #isRestricted = false;
  #selected = "";
  #isFolderSelected = false;
  #revealing = 0;
  #wantsFocus = false;
  #sheet = h("div", { class: "sheet" });
  #tree = h("div", { class: "tree", role: "tree", tabindex: 0, "aria-label": "Keys" }, this.#sheet);
  #status = h("p", { class: "list-status", role: "status" });
  element = h("div", { class: "key-list" }, loadingState());

  /** @param {Query} query @param {Set<Bytes>} open the folders that are open @param {(entry: Entry) => void} choose @param {AbortSignal} signal */
  constructor(query, open, choose, signal) {
    this.query = query;
    this.open = open;
    this.choose = choose;
    this.signal = signal;
    this.#tree.addEventListener("scroll", () => this.#draw(), { passive: true });
    this.#tree.addEventListener("keydown", (event) => this.#press(event));
    addEventListener("resize", () => this.#draw(), { signal });
    this.#fetch(this.#folder(query.prefix));
  }

  /** Now, or when the first rows appear. */
  focus() {
    this.#wantsFocus = true;
    this.#tree.focus();
  }

  /** Marks a key or folder, and scrolls to it when it appears. @param {Bytes} key @param {boolean} isFolder */
  select(key, isFolder) {
    [this.#selected, this.#isFolderSelected, this.#revealing] = [key, isFolder, key ? REVEALING_PAGES : 0];
    if (this.#rows.length) this.#layOut();
  }

  /** @param {Bytes} prefix */
  #folder(prefix) {
    const folder = this.#folders.get(prefix) ?? { prefix, entries: [], isComplete: false, isLoading: false };
    this.#folders.set(prefix, folder);
    return folder;
  }

  /** @param {Folder} folder */
  async #fetch(folder) {
    if (folder.isLoading || folder.isComplete || this.signal.aborted) return;
    [folder.isLoading, folder.error] = [true, undefined];
    try {
      const { prefix, next, chunk } = folder;
      const isRoot = prefix === this.query.prefix;
      const page = await call("keys", { ...this.query, prefix, next, chunk, counts: isRoot && !next }, this.signal);
      if (isRoot) {
        this.#total = page.total ?? this.#total;
        this.#scanned += page.scanned;
        this.#isRestricted = page.isRestricted;
      }
      folder.entries.push(...page.entries);
      [folder.next, folder.chunk, folder.isComplete] = [page.next, page.chunk, page.next === undefined];
      // A folder that is alone in its own offers no choice.
      const [only, second] = folder.entries;
      if (folder.isComplete && only?.count && !second) this.open.add(only.key);
    } catch (error) {
      folder.error = error;
    }
    folder.isLoading = false;
    if (!this.signal.aborted) this.#layOut();
  }

  /** @param {Entry | undefined} entry */
  #isSelected(entry) {
    return entry?.key === this.#selected && (entry.count !== undefined) === this.#isFolderSelected;
  }

  #layOut() {
    const root = this.#folder(this.query.prefix);
    if (!root.entries.length && (root.error || root.isComplete)) {
      this.#rows = [];
      return fill(this.element, root.error ? errorState(root.error, () => this.#fetch(root)) : this.#nothing());
    }
    const under = this.#rows[this.#cursor]?.entry;
    /** @type {Row[]} */
    const rows = [];
    /** @param {Folder} folder @param {number} depth */
    const add = (folder, depth) => {
      for (const entry of folder.entries) {
        rows.push({ folder, depth, entry });
        if (entry.count !== undefined && this.open.has(entry.key)) add(this.#folder(entry.key), depth + 1);
      }
      if (!folder.isComplete) rows.push({ folder, depth });
    };
    add(root, 0);
    this.#rows = rows;
    const moved = under ? rows.findIndex((row) => row.entry === under) : -1;
    this.#cursor = moved >= 0 ? moved : Math.min(this.#cursor, rows.length - 1);
    if (!this.#tree.isConnected) {
      fill(this.element, this.#tree, this.#status);
      if (this.#wantsFocus) this.#tree.focus();
    }
    this.#sheet.style.height = `${rows.length * ROW_HEIGHT}px`;
    this.#status.textContent = this.#summary(root);
    this.#drawn.clear();
    fill(this.#sheet);
    if (this.#revealing) this.#reveal();
    this.#draw();
  }

  #reveal() {
    const found = this.#rows.findIndex((row) => this.#isSelected(row.entry));
    if (found >= 0) {
      this.#revealing = 0;
      return this.#moveTo(found);
    }
    const key = this.#selected;
    const pending = this.#rows.find(
      ({ entry, folder }) => !entry && !folder.error && key.startsWith(folder.prefix) && (folder.next ?? "") <= key,
    );
    if (!pending || pending.folder.isLoading) return;
    if (pending.folder.entries.length) this.#revealing--;
    this.#fetch(pending.folder);
  }

  #nothing() {
    if (this.query.search) return emptyState("search", "No match", `Searched ${counted(this.#scanned, "key")}.`);
    if (this.#isRestricted) return emptyState("lock", "No keys", "There is none here that this user may read.");
    return emptyState("key", "No keys", this.query.prefix ? "No key begins with this prefix." : "The store is empty.");
  }

  /** @param {Folder} root */
  #summary(root) {
    const all = counted(this.#total, "key") + (this.#isRestricted ? " that this user may read" : "");
    if (!this.query.search) return all;
    return `${number(root.entries.length)} found in ${root.isComplete ? "" : `${number(this.#scanned)} of `}${all}`;
  }

  #draw() {
    const { scrollTop, clientHeight } = this.#tree;
    const first = Math.max(0, Math.floor(scrollTop / ROW_HEIGHT) - MARGIN);
    const end = Math.min(this.#rows.length, Math.ceil((scrollTop + clientHeight) / ROW_HEIGHT) + MARGIN);
    for (const [index, element] of this.#drawn) {
      if (index >= first && index < end) continue;
      element.remove();
      this.#drawn.delete(index);
    }
    for (let index = first; index < end; index++) {
      const { entry, folder } = this.#rows[index];
      const element = this.#drawn.get(index) ?? this.#row(index);
      if (!element.isConnected) this.#sheet.insertBefore(element, this.#sheet.children[index - first] ?? null);
      this.#drawn.set(index, element);
      element.classList.toggle("cursor", index === this.#cursor);
      if (!entry && !folder.error && this.#rows.length < MOST_ROWS) this.#fetch(folder);
    }
    if (this.#drawn.has(this.#cursor)) this.#tree.setAttribute("aria-activedescendant", `row-${this.#cursor}`);
    else this.#tree.removeAttribute("aria-activedescendant");
  }

  /** @param {number} index */
  #row(index) {
    const { entry, folder, depth } = this.#rows[index];
    const row = h("div", { class: "row", id: `row-${index}`, role: "treeitem", "aria-level": depth + 1 });
    styled(row, { top: `${index * ROW_HEIGHT}px`, "--depth": depth });
    row.addEventListener("click", () => this.#activate(index));
    if (!entry) {
      const waiting = this.#rows.length < MOST_ROWS ? "Loading…" : "Narrow the prefix to see more.";
      fill(row, h("span", { class: "more" }, folder.error ? `Try again: ${explained(folder.error)}` : waiting));
      return row;
    }
    const isFolder = entry.count !== undefined;
    const start = this.query.folds ? folder.prefix.lastIndexOf("/") + 1 : 0;
    const name = shown(entry.key.slice(start) || entry.key);
    row.title = shown(entry.key);
    row.ariaSelected = String(this.#isSelected(entry));
    if (isFolder) row.ariaExpanded = String(this.open.has(entry.key));
    fill(
      row,
      this.query.folds && (isFolder ? icon("chevron") : h("span", { class: "icon" })),
      icon(isFolder ? "folder" : "file"),
      h("span", { class: this.query.folds ? "name" : "name whole" }, h("bdi", { dir: "ltr" }, name)),
      isFolder && h("span", { class: "count" }, number(entry.count ?? 0)),
    );
    return row;
  }

  /** @param {number} index */
  #activate(index) {
    const { entry, folder } = this.#rows[index];
    this.#cursor = index;
    if (!entry) return void this.#fetch(folder);
    if (entry.count !== undefined && !this.open.delete(entry.key)) this.open.add(entry.key);
    this.#layOut();
    this.choose(entry);
  }

  /** @param {number} index */
  #moveTo(index) {
    this.#cursor = Math.max(0, Math.min(this.#rows.length - 1, index));
    const [top, tree] = [this.#cursor * ROW_HEIGHT, this.#tree];
    const isFar = Math.abs(top - tree.scrollTop) > tree.clientHeight + ROW_HEIGHT;
    if (isFar) tree.scrollTop = top - tree.clientHeight / 2;
    else tree.scrollTop = Math.min(top, Math.max(tree.scrollTop, top + ROW_HEIGHT * 1.5 - tree.clientHeight));
    this.#draw();
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const [cursor, page] = [this.#cursor, Math.floor(this.#tree.clientHeight / ROW_HEIGHT) - 1];
    const { entry, depth } = this.#rows[cursor];
    if (entry && !this.#isSelected(entry) && ["Delete", "e"].includes(event.key)) {
      // These shortcuts act on what is open, which is not the row that the user means.
      event.stopPropagation();
      return this.choose(entry);
    }
    const isOpen = entry?.count === undefined ? undefined : this.open.has(entry.key);
    const parent = () => this.#rows.findLastIndex((row, index) => index < cursor && row.depth < depth);
    /** @type {Record<string, (() => void) | undefined>} */
    const actions = {
      ArrowDown: () => this.#moveTo(cursor + 1),
      ArrowUp: () => this.#moveTo(cursor - 1),
      PageDown: () => this.#moveTo(cursor + page),
      PageUp: () => this.#moveTo(cursor - page),
      Home: () => this.#moveTo(0),
      End: () => this.#moveTo(this.#rows.length),
      ArrowRight: () => (isOpen === false ? this.#activate(cursor) : this.#moveTo(cursor + (isOpen ? 1 : 0))),
      ArrowLeft: () => (isOpen ? this.#activate(cursor) : this.#moveTo(depth ? parent() : cursor)),
      Enter: () => this.#activate(cursor),
      " ": () => this.#activate(cursor),
    };
    if (!actions[event.key]) return;
    event.preventDefault();
    this.#revealing = 0;
    actions[event.key]?.();
  }
}
