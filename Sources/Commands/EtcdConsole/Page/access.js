// Users and roles, and who may read a key.

/** @import { Access, Permission, Role } from "./api.js" */
/** @import { Bytes } from "./bytes.js" */
/** @import { View } from "./parts.js" */
import { call } from "./api.js";
import { prefixEnd, shown, typed } from "./bytes.js";
import { fill, h } from "./dom.js";
import { counted } from "./format.js";
import { badge, card, emptyState, heading, load, notice, searchField, table } from "./parts.js";
import { remember } from "./route.js";

/** The role root may do everything, whatever it was granted. @param {Role} role @returns {Permission[]} */
const permissionsOf = (role) =>
  role.name === "root" ? [{ reads: true, writes: true, start: "", end: "\0" }] : role.permissions;

/** @param {Permission} permission @param {Bytes} key */
const covers = ({ start, end }, key) => (end ? key >= start && (end === "\0" || key < end) : key === start);

/** @param {{reads: boolean, writes: boolean}} rights */
const rightsBadge = ({ reads, writes }) =>
  badge(reads && writes ? "read and write" : reads ? "read" : "write", writes ? "warning" : "ok");

/** @param {Permission} permission */
function range({ start, end }) {
  const key = (/** @type {Bytes} */ bytes) => h("span", { class: "mono" }, shown(bytes));
  if (end === "\0") return start > "\0" ? ["all from ", key(start)] : ["all keys"];
  if (!end) return ["the key ", key(start)];
  return end === prefixEnd(start) ? ["the prefix ", key(start)] : ["from ", key(start), " to before ", key(end)];
}

/** @param {string[]} names */
const roleBadges = (names) =>
  h("div", { class: "badges" }, ...names.map((name) => badge(name)), !names.length && "None");

/** @param {Access} access */
function caveat({ isEnabled, isComplete }) {
  if (!isEnabled)
    return notice("warning", "Authentication is off: whoever reaches the cluster may read and write every key.");
  return !isComplete && notice("note", "Only the role root may list all users and roles. These are your own.");
}

/** @param {Access} access @param {Bytes} key */
function readers(access, key) {
  const grants = new Map(
    access.roles.map((role) => [role.name, permissionsOf(role).filter((one) => covers(one, key))]),
  );
  const rows = access.users.flatMap((user) => {
    const roles = user.roles.filter((name) => grants.get(name)?.length);
    const all = roles.flatMap((name) => grants.get(name) ?? []);
    const rights = { reads: all.some((one) => one.reads), writes: all.some((one) => one.writes) };
    return roles.length ? [[h("strong", {}, user.name), rightsBadge(rights), roleBadges(roles)]] : [];
  });
  const result = rows.length
    ? table(["User", access.isEnabled ? "May" : "With authentication, may", "Through"], rows)
    : h("p", { class: "blank" }, "No user's roles cover this key.");
  result.classList.add("readers");
  return result;
}

/** @param {Access} access @param {Bytes} key */
export const whoMay = (access, key) =>
  h(
    "div",
    { class: "stack" },
    caveat(access),
    access.users.length > 0 && h("div", { class: "card" }, readers(access, key)),
  );

/** @type {View} */
export function accessView(root, { key = "" }, signal) {
  const body = h("div", { class: "stack" });
  fill(root, h("div", { class: "page" }, heading("Access", "Users, their roles, and what those permit."), body));
  load(body, signal, async () => {
    const access = await call("access", {}, signal);
    if (!access.users.length && !access.roles.length) {
      return [
        caveat(access),
        emptyState("users", "No users or roles", "etcdctl user add and etcdctl role add create them."),
      ];
    }
    const answer = h("div");
    const check = (/** @type {Bytes} */ asked) => fill(answer, asked && readers(access, asked));
    const field = searchField("Key", shown(key), (text) => {
      remember({ key: typed(text) });
      check(typed(text));
    });
    check(key);
    const users = access.users.map((user) => [h("strong", {}, user.name), roleBadges(user.roles)]);
    const roles = access.roles.map((role) => {
      const lines = permissionsOf(role).map((one) =>
        h("p", { class: "permission" }, rightsBadge(one), h("span", {}, ...range(one))),
      );
      return [h("strong", {}, role.name), h("div", {}, ...lines, !lines.length && "None")];
    });
    return [
      caveat(access),
      card("Who may read or write this key?", field.element, answer),
      h(
        "div",
        { class: "columns even" },
        card(counted(users.length, "user"), null, table(["User", "Roles"], users)),
        card(counted(roles.length, "role"), null, table(["Role", "Permissions"], roles)),
      ),
    ];
  });
  return undefined;
}
