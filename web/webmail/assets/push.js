// Notices of changes (RFC 8620 7.3). A browser opens six connections to a host, so all tabs share one stream.

import { boot } from "./boot.js";
import { emit } from "./jmap.js";

const NAME = `changes:${boot.accountId}`;
const CALENDAR = "everpost:Calendar";
const PING_SECONDS = 20;
const PAUSE_MS_MAX = 10_000;

/** @typedef {Record<string, Record<string, string>> | null} Changes By account and type. Null if unknown. */

/** @param {(accountIds: string[] | null) => void} onChange For mail. A change of the calendar fires "calendar". */
export function watch(onChange) {
  const channel = new BroadcastChannel(NAME);
  const receive = (/** @type {Changes} */ changes) => {
    if (!changes || changes[boot.accountId]?.[CALENDAR]) emit("calendar");
    const ids = changes && Object.keys(changes).filter((id) => `${Object.keys(changes[id])}` !== CALENDAR);
    if (ids?.length !== 0) onChange(ids);
  };
  channel.onmessage = ({ data }) => receive(data);
  const announce = (/** @type {Changes} */ changes) => {
    channel.postMessage(changes);
    receive(changes);
  };
  let stop = new AbortController();
  const lead = (/** @type {boolean} */ steal) => {
    stop.abort();
    const { signal } = (stop = new AbortController());
    navigator.locks
      .request(NAME, steal ? { steal } : { signal }, () => listen(announce, signal))
      .catch(() => signal.aborted || lead(false));
  };
  // The visible tab takes over, because the browser may suspend the others.
  document.addEventListener("visibilitychange", () => document.hidden || lead(true));
  addEventListener("online", () => lead(true));
  lead(true);
}

/**
 * @param {(changes: Changes) => void} announce
 * @param {AbortSignal} signal
 */
async function listen(announce, signal) {
  for (let pause = 500; !signal.aborted; pause = Math.min(pause * 2, PAUSE_MS_MAX)) {
    const types = `Email,Mailbox,Quota,${CALENDAR}`;
    const source = new EventSource(`/jmap/eventsource?types=${types}&closeafter=no&ping=${PING_SECONDS}`);
    let timer = 0;
    await new Promise((end) => {
      // A machine that loses power closes no connection.
      const expectPing = () => {
        clearTimeout(timer);
        timer = window.setTimeout(end, PING_SECONDS * 2500);
      };
      expectPing();
      source.onerror = signal.onabort = end;
      source.onopen = () => {
        pause = 500;
        announce(null);
      };
      source.addEventListener("ping", expectPing);
      source.addEventListener("state", ({ data }) => {
        expectPing();
        announce(JSON.parse(data).changed);
      });
    });
    clearTimeout(timer);
    source.close();
    if (signal.aborted) return;
    // A request tells an outage from an ended session, and finds new mail where a proxy blocks the stream.
    announce(null);
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}
