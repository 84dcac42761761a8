// The cluster's state, which is kept fresh for the overview and the sidebar.

/** @import { Level, Overview } from "./api.js" */
import { call, silence } from "./api.js";

/** Milliseconds between requests. etcdctl surveys the members by itself, so they cost the cluster nothing. */
const INTERVAL = 1000;
/** The seconds of samples that are kept, as in etcdctl. */
const KEPT = 900;
/** Milliseconds without a response after which what is known no longer counts. A stopped etcdctl or a stuck tunnel gives no error. */
const LONGEST_SILENCE = 10_000;

/** Notes and skipped checks are no fault. @param {Level} level */
export const moodOf = (level) => (level === "note" || level === "skipped" ? "ok" : level);

/** @type {{overview?: Overview, error?: unknown}} */
export const cluster = {};
const updates = new EventTarget();

/** Calls `listener` now, and whenever there is news. @param {() => void} listener @param {AbortSignal} [signal] */
export function observeCluster(listener, signal) {
  updates.addEventListener("update", listener, { signal });
  listener();
}

export async function refreshCluster() {
  const timer = setTimeout(() => {
    // The first response waits for a survey.
    if (!cluster.overview) return;
    cluster.error = silence();
    updates.dispatchEvent(new Event("update"));
  }, LONGEST_SILENCE);
  try {
    const fresh = await call("overview", { since: cluster.overview?.samples.at(-1)?.time ?? 0 });
    const known = cluster.overview?.samples ?? [];
    const samples = known.concat(fresh.samples.filter((sample) => sample.time > (known.at(-1)?.time ?? 0)));
    const oldest = (samples.at(-1)?.time ?? 0) - KEPT;
    cluster.overview = { ...fresh, samples: samples.filter((sample) => sample.time >= oldest) };
    cluster.error = undefined;
  } catch (error) {
    cluster.error = error;
  }
  clearTimeout(timer);
  updates.dispatchEvent(new Event("update"));
}

export async function followCluster() {
  for (;;) {
    if (document.hidden) {
      // It would be out of date on the user's return. etcdctl keeps the samples.
      cluster.overview = undefined;
      updates.dispatchEvent(new Event("update"));
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    }
    await refreshCluster();
    await new Promise((resolve) => setTimeout(resolve, INTERVAL));
  }
}
