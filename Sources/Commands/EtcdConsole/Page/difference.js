// The difference between two values, line by line.

/** @import { Bytes } from "./bytes.js" */
/** @import { Form } from "./values.js" */
import { fromText, HIDDEN, shown } from "./bytes.js";
import { h } from "./dom.js";
import { counted } from "./format.js";
import { examine, lineBlock, written } from "./values.js";

/** @typedef {{mark: " " | "+" | "−" | "⋯", text: string}} Line */

/** The largest table of common lines, 8 MB. Beyond it the changed part is shown as replaced. */
const LARGEST_TABLE = 4_000_000;
const CONTEXT = 3;
const UNSEEN = new RegExp(`(?!\\t)${HIDDEN.source}`, "gu");

/** How many elements two sequences share at their start, and then at their end. @param {ArrayLike<string>} old @param {ArrayLike<string>} fresh */
function commonEnds(old, fresh) {
  const shorter = Math.min(old.length, fresh.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === fresh[head]) head++;
  while (head + tail < shorter && old[old.length - 1 - tail] === fresh[fresh.length - 1 - tail]) tail++;
  return [head, tail];
}

/** By the longest common subsequence. @param {string[]} before @param {string[]} after @returns {Line[]} */
export function compare(before, after) {
  const [head, tail] = commonEnds(before, after);
  const [old, fresh] = [before.slice(head, before.length - tail), after.slice(head, after.length - tail)];
  const width = fresh.length + 1;
  const common = (old.length + 1) * width <= LARGEST_TABLE ? new Uint16Array((old.length + 1) * width) : null;
  for (let i = old.length - 1; common && i >= 0; i--) {
    for (let j = fresh.length - 1; j >= 0; j--) {
      const cell = i * width + j;
      common[cell] =
        old[i] === fresh[j] ? common[cell + width + 1] + 1 : Math.max(common[cell + width], common[cell + 1]);
    }
  }
  /** @param {string} text @returns {Line} */
  const kept = (text) => ({ mark: " ", text });
  const lines = before.slice(0, head).map(kept);
  for (let i = 0, j = 0; i < old.length || j < fresh.length; ) {
    const removes = !common || j === fresh.length || common[(i + 1) * width + j] >= common[i * width + j + 1];
    if (i < old.length && old[i] === fresh[j]) {
      lines.push(kept(old[i++]));
      j++;
    } else if (i < old.length && removes) lines.push({ mark: "−", text: old[i++] });
    else lines.push({ mark: "+", text: fresh[j++] });
  }
  return lines.concat(before.slice(before.length - tail).map(kept));
}

/** Folds the lines that are far from any change. @param {Line[]} lines */
function folded(lines) {
  /** @type {Line[]} */
  const result = [];
  let hidden = 0;
  for (let index = 0; index <= lines.length; index++) {
    const near = lines.slice(Math.max(0, index - CONTEXT), index + CONTEXT + 1);
    if (index < lines.length && near.every((line) => line.mark === " ")) {
      hidden++;
      continue;
    }
    if (hidden) result.push(hidden === 1 ? lines[index - 1] : { mark: "⋯", text: counted(hidden, "unchanged line") });
    hidden = 0;
    if (index < lines.length) result.push(lines[index]);
  }
  return result;
}

/** Text in which a carriage return, a byte order mark and the like can be seen. @param {string} text */
function visible(text) {
  return text.replace(UNSEEN, (character) => shown(fromText(character)));
}

/** A line's text; if it alone replaces another, with the changed part marked. @param {Line[]} lines @param {number} index */
function marked(lines, index) {
  const { mark, text } = lines[index];
  const first = mark === "−" ? index : index - 1;
  const marks = [-1, 0, 1, 2].map((offset) => lines[first + offset]?.mark ?? " ").join("");
  if (!"+−".includes(mark) || !/^[^−]−\+[^+]$/.test(marks)) return [visible(text)];
  const letters = Array.from(text);
  const [head, tail] = commonEnds(Array.from(lines[first].text), Array.from(lines[first + 1].text));
  const part = (/** @type {number} */ from, /** @type {number} */ to) => visible(letters.slice(from, to).join(""));
  const end = letters.length - tail;
  return [part(0, head), h("mark", {}, part(head, end)), part(end, letters.length)];
}

/** A missing value is that of a key which does not exist. @param {Bytes | undefined} before @param {Bytes | undefined} after */
export function differenceBlock(before, after) {
  if (before === after) return h("p", { class: "code blank" }, "The value is the same.");
  if (!before && !after) return h("p", { class: "code blank" }, "The value is empty.");
  const values = [before, after].map((bytes) => (bytes ? examine(bytes) : null));
  const known = values.filter((value) => value !== null);
  const linesIn = (/** @type {Form} */ form) => values.map((value) => (value ? written(value, form).split("\n") : []));
  /** @type {Form[]} */
  const forms = [];
  if (known.every((value) => value.best === known[0].best)) forms.push(known[0].best);
  if (known.every((value) => value.text !== null)) forms.push("text");
  // A form can hide a change, such as one of white space in JSON.
  const [old, fresh] = forms.map(linesIn).find(([one, other]) => one.join("\n") !== other.join("\n")) ?? linesIn("hex");
  const lines = folded(compare(old, fresh));
  const kinds = { " ": "", "+": "added", "−": "removed", "⋯": "folded" };
  const block = lineBlock("Difference", lines.length, (index) => {
    const { mark } = lines[index];
    return h("div", { class: `line ${kinds[mark]}`, "data-mark": mark }, h("span", {}, ...marked(lines, index)));
  });
  block.classList.add("difference");
  return block;
}
