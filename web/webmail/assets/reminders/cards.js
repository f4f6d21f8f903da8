// The cards of the reminders that ring. They stay above every view, and never take the focus.

import { h, icon, loadStyle } from "../dom.js";
import { locale, t, timeZone } from "../i18n.js";
import { navigate, urlOf } from "../route.js";
import { write } from "../shared/api.js";
import { duration } from "./defaults.js";
import { details, routeOf } from "./words.js";

/** @import {Reminder} from "./words.js" */

const SNOOZE_MINUTES = [5, 10, 15, 30, 60, 120, 24 * 60];

const cards = h("section", { class: "reminders", "aria-label": t("calendar_reminder.title"), "aria-live": "polite" });
/** The ids of those that the user has answered. They stay away even if that could not be stored. @type {Set<string>} */
const answered = new Set();

await loadStyle(new URL("reminders.css", import.meta.url));
document.body.append(cards);

/** @param {Reminder[]} reminders */
export function show(reminders) {
  const open = reminders.filter(({ id }) => !answered.has(id));
  const wanted = new Map(open.map((reminder) => [JSON.stringify(reminder), reminder]));
  // A card that is unchanged stays, with its focus and its chosen time.
  for (const old of cards.querySelectorAll("article")) if (!wanted.delete(old.dataset.key ?? "")) old.remove();
  for (const [key, reminder] of wanted) cards.append(card(key, reminder));
}

/**
 * @param {string} key
 * @param {Reminder} reminder
 */
function card(key, reminder) {
  const answer = async (/** @type {number | null} */ minutes) => {
    answered.add(reminder.id);
    const neighbour = element.nextElementSibling ?? element.previousElementSibling;
    (neighbour?.querySelector("a") ?? document.getElementById("main"))?.focus({ preventScroll: true });
    element.remove();
    await write("reminders", { dismiss: { object: reminder.object, minutes } });
  };
  const onclick = (/** @type {MouseEvent} */ event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    navigate(routeOf(reminder));
  };
  /** @type {(name: string, onclick: () => unknown) => HTMLElement} */
  const button = (name, onclick) =>
    h("button", { type: "button", "data-action": name, onclick }, t(`calendar_reminder.${name}`));
  const choices = SNOOZE_MINUTES.map((value) => h("option", { value }, duration(value)));
  const pause = h("select", { name: "snooze", "aria-label": t("calendar_reminder.snooze_for") }, ...choices);
  const title = reminder.title || t("calendar.untitled");
  /** @type {HTMLElement} */
  const element = h(
    "article",
    { class: "reminder", "data-key": key, "aria-label": title },
    h("a", { href: urlOf(routeOf(reminder)), onclick }, icon("clock"), h("bdi", {}, title)),
    h("p", { class: "muted" }, details(reminder, locale, timeZone())),
    h("div", {}, pause, button("snooze", () => answer(Number(pause.value))), button("dismiss", () => answer(null))),
  );
  // The list's shortcuts must not act on keys that are meant for a card.
  element.addEventListener("keydown", (event) => event.stopPropagation());
  return element;
}
