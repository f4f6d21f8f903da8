// Keeps track of the reminders that ring, in every view. The cards load with the first one.

import { boot } from "../boot.js";
import { SessionEnded, Unavailable } from "../device/server.js";
import { emit, events, post } from "../jmap.js";
import { loadPart } from "../lazy.js";
import { address, ringing } from "./server.js";

/** Timers stand still while a computer sleeps. */
const WAIT_SECONDS_MAX = 600;
const RETRY_SECONDS = 15;
const PAUSE_MS = 300;

let timer = 0;
let [isRunning, isDue, hasSentLocale] = [false, false, false];
/** The ids that are on the page. */
let shown = "";

async function refresh() {
  isDue = true;
  if (isRunning) return;
  isRunning = true;
  try {
    while (isDue) {
      isDue = false;
      await load();
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
  } finally {
    isRunning = false;
  }
}

async function load() {
  try {
    const { reminders, waitSeconds, locale } = await ringing(boot.accountId);
    refreshAfter(waitSeconds);
    if (reminders.length || waitSeconds !== null) sendLocale(locale);
    if (shown || reminders.length) (await loadPart(() => import("./cards.js"))).show(reminders);
    const before = shown;
    shown = reminders.map(({ id }) => id).join();
    if (shown !== before) emit("reminders");
  } catch (error) {
    if (error instanceof Unavailable) refreshAfter(RETRY_SECONDS);
    else if (!(error instanceof SessionEnded)) throw error;
  }
}

/** @param {number | null} seconds */
function refreshAfter(seconds) {
  clearTimeout(timer);
  if (seconds !== null) timer = window.setTimeout(refresh, Math.min(seconds, WAIT_SECONDS_MAX) * 1000);
}

/**
 * Once for each page, so that two browsers do not take turns.
 * @param {{language: string, zone: string}} stored
 */
function sendLocale(stored) {
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone ?? "";
  if (hasSentLocale) return;
  hasSentLocale = true;
  if (stored.zone === zone && stored.language === document.documentElement.lang) return;
  const sent = post(address(boot.accountId), JSON.stringify({ zone }), "application/json");
  sent.then(refresh, () => (hasSentLocale = false));
}

events.addEventListener("calendar", refresh);
events.addEventListener("preferences", refresh);
document.addEventListener("visibilitychange", () => document.hidden || refresh());
refresh();
