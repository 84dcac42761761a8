// Leases, and the keys that end with them.

/** @import { Lease } from "./api.js" */
/** @import { Parameters, View } from "./parts.js" */
import { call, session } from "./api.js";
import { revokeLease } from "./changes.js";
import { fill, h } from "./dom.js";
import { clock, counted, duration, number } from "./format.js";
import { button, card, emptyState, facts, heading, iconButton, keyLink, load, meter, table, turns } from "./parts.js";
import { adjust, linkWith } from "./route.js";

/** Holders renew their leases, so a countdown would mislead. */
const remainingNow = () => `Remaining at ${clock(Date.now() / 1000)}`;

/** @param {Lease} lease */
function leaseRow({ id, remaining, granted, count }) {
  return [
    h("a", { class: "mono", href: linkWith({ id }), "data-lease": id }, id),
    h("div", { class: "share" }, meter(remaining / (granted || 1)), duration(remaining)),
    duration(granted),
    count === undefined ? "–" : number(count),
  ];
}

/** @param {Lease} lease @param {() => void} refresh */
function leaseCard(lease, refresh) {
  const { id, remaining, granted, count, keys } = lease;
  const revoke = async () => (await revokeLease(lease)) && refresh();
  const action =
    !session.isReadOnly && count !== undefined && button("Revoke", revoke, { icon: "trash", key: "Delete" });
  const remark =
    count === undefined
      ? "This user may not see all of its keys."
      : count > keys.length
        ? `And ${counted(count - keys.length, "more key")}.`
        : count === 0 && "No key is attached.";
  return card(
    `Lease ${id}`,
    action,
    facts({
      [remainingNow()]: duration(remaining),
      Granted: duration(granted),
      Keys: count !== undefined && number(count),
    }),
    keys.length > 0 && h("ul", { class: "lease-keys" }, ...keys.map(({ key }) => h("li", {}, keyLink(key)))),
    remark && h("p", { class: "blank" }, remark),
  );
}

/** @type {View} */
export function leasesView(root, first, signal) {
  const [list, detail] = [h("div"), h("div")];
  const [listTurn, detailTurn] = [turns(signal), turns(signal)];
  let now = first;

  function mark() {
    for (const anchor of list.querySelectorAll("a")) anchor.ariaCurrent = String(anchor.dataset.lease === now.id);
  }

  async function drawList() {
    const [own, offset] = [listTurn(), Math.max(0, Number.parseInt(now.offset ?? "", 10) || 0)];
    await load(list, own, async () => {
      const { total, pageSize, leases } = await call("leases", { offset }, own);
      if (!total)
        return [emptyState("clock", "No leases", "Keys that are attached to a lease are deleted when it expires.")];
      const turnTo = (/** @type {number} */ place) => () => adjust({ offset: String(Math.max(0, place)) });
      const pages = h(
        "div",
        { class: "actions" },
        offset > 0 && button("Previous", turnTo(offset - pageSize)),
        offset + pageSize < total && button("Next", turnTo(offset + pageSize)),
      );
      return [
        card(
          counted(total, "lease"),
          pages,
          table(["Lease", remainingNow(), ">Granted", ">Keys"], leases.map(leaseRow)),
        ),
      ];
    });
    mark();
  }

  function drawDetail() {
    const [own, { id }] = [detailTurn(), now];
    mark();
    if (!id) return fill(detail);
    load(detail, own, async () => {
      const { lease } = await call("lease", { id }, own);
      return [
        lease ? leaseCard(lease, refresh) : emptyState("clock", "This lease is gone", "It has expired or was revoked."),
      ];
    });
  }

  function refresh() {
    drawList();
    drawDetail();
  }

  const head = heading(
    "Leases",
    "A lease deletes its keys unless it is renewed in time.",
    iconButton("refresh", "Reload", refresh, "r"),
  );
  fill(root, h("div", { class: "page" }, head, h("div", { class: "columns even" }, list, detail)));
  refresh();
  return (/** @type {Parameters} */ next) => {
    const isNewPage = next.offset !== now.offset;
    now = next;
    if (isNewPage) drawList();
    drawDetail();
  };
}
