// Keys and values are any bytes. The page holds them as strings with one character for each byte, which sort as etcd sorts.

/** @typedef {string} Bytes */

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const UTF8 =
  /(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef][\x80-\xbf]|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf])[\x80-\xbf]|[^ -[\]-~]/g;
/** Characters that cannot be seen, that look like a space, or that reorder their neighbours. */
export const HIDDEN = /(?! )[\p{Cc}\p{Cf}\p{Z}]/u;

/** @param {Bytes} bytes */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let index = 0; index < bytes.length; index++) array[index] = bytes.charCodeAt(index);
  return array;
}

/** @param {string} text @returns {Bytes} */
export function fromText(text) {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/** The text, or null if the bytes are not UTF-8. @param {Bytes} bytes */
export function toText(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** The text, if it has no control characters but tabs and line ends. @param {Bytes} bytes */
export function toPlainText(bytes) {
  const text = toText(bytes);
  return text === null || /[^\P{Cc}\t\n\r]/u.test(text) ? null : text;
}

/** @param {string} byte */
export const hexOf = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");

/** Bytes as one line, with `\xNN` for what is no visible UTF-8. `typed` reverses it. @param {Bytes} bytes */
export function shown(bytes) {
  return bytes
    .replace(UTF8, (sequence) => {
      if (sequence === "\\") return "\\\\";
      const text = toText(sequence);
      return text !== null && !HIDDEN.test(text) ? text : Array.from(sequence, (byte) => `\\x${hexOf(byte)}`).join("");
    })
    .replace(/ $/, "\\x20");
}

/** The bytes that a user means by a line with `\xNN` and `\\`. @param {string} text @returns {Bytes} */
export function typed(text) {
  return fromText(text).replace(/\\(?:\\|x([0-9a-fA-F]{2}))/g, (_, digits) =>
    digits ? String.fromCharCode(Number.parseInt(digits, 16)) : "\\",
  );
}

/** Sixteen bytes to a line. @param {Bytes} bytes */
export function toHex(bytes) {
  return (bytes.match(/.{1,16}/gs) ?? []).map((line) => Array.from(line, hexOf).join(" ")).join("\n");
}

/** @param {string} text @returns {Bytes | null} */
export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(Number.parseInt(pair, 16)));
}

/** The first key after all that begin with `prefix`; a zero byte if there is none. @param {Bytes} prefix */
export function prefixEnd(prefix) {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === "\xff") length--;
  return length ? prefix.slice(0, length - 1) + String.fromCharCode(prefix.charCodeAt(length - 1) + 1) : "\0";
}

/** The folders that a key lies in, from the outermost. A leading slash belongs to the first. @param {Bytes} key */
export function foldersOf(key) {
  return Array.from(key.matchAll(/(?<!^)\//g), (slash) => key.slice(0, slash.index + 1));
}
