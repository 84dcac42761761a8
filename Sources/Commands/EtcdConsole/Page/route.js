// Where the user is lies in the URL's fragment, such as #/keys?key=/a, so every place has a link.

/** @import { Bytes } from "./bytes.js" */
import { fromText, hexOf } from "./bytes.js";

/** @typedef {Record<string, Bytes | undefined>} Parameters */
/** @typedef {{view: string, parameters: Parameters}} Route */

/** @param {string} view @param {Parameters} [parameters] */
export function link(view, parameters = {}) {
  const escaped = (/** @type {Bytes} */ bytes) => bytes.replace(/[^\w./:~-]/g, (byte) => `%${hexOf(byte)}`);
  const query = Object.entries(parameters).flatMap(([name, value]) => (value ? `${name}=${escaped(value)}` : []));
  return `#/${view}${query.length ? "?" : ""}${query.join("&")}`;
}

/** @returns {Route} */
export function currentRoute() {
  const [, view = "", query = ""] = location.hash.match(/^#\/(\w*)\??(.*)/s) ?? [];
  /** @type {Parameters} */
  const parameters = {};
  for (const [, name, value] of query.matchAll(/([a-z]+)=([^&]*)/g)) {
    parameters[name] = fromText(value).replace(/%([0-9a-f]{2})/gi, (_, digits) =>
      String.fromCharCode(Number.parseInt(digits, 16)),
    );
  }
  return { view: view || "overview", parameters };
}

/** The link to this view with some parameters changed. @param {Parameters} changes */
export function linkWith(changes) {
  const { view, parameters } = currentRoute();
  return link(view, { ...parameters, ...changes });
}

/** @param {string} target */
export function go(target) {
  location.hash = target;
}

/** Changes parameters without adding to the browser's history. @param {Parameters} changes */
export function adjust(changes) {
  location.replace(linkWith(changes));
}

/** Notes a choice in the link, without telling the view. @param {Parameters} changes */
export function remember(changes) {
  history.replaceState(null, "", linkWith(changes));
}
