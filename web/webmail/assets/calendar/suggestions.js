// The next times at which the user, the attendees and the rooms are all free.

import { boot } from "../boot.js";
import { h } from "../dom.js";
import { t } from "../i18n.js";
import { DAY, addDays, addMinutes, dateOf, format, formatDays, formatHours, isDate, lastDay } from "./dates.js";
import { minutesBetween, now, sequence, today, weekdayName, weekdayOf } from "./dates.js";
import { freeStarts } from "./free-time.js";
import { get, latest } from "./server.js";
import { button } from "./widgets.js";

/** @typedef {import("./dates.js").Period} Period */

const SEARCH_DAYS = 14;
const SATURDAY = 5;

export class Suggestions {
  button = button("find-time", t("calendar_busy.find_time"), () => this.#search(), { hidden: true });
  element = h("div", { class: "calendar-suggestions", role: "status" });
  /** @type {{addresses: string[], period: Period} | undefined} */
  #wanted;
  #onPick;

  /** @param {(period: Period) => void} onPick */
  constructor(onPick) {
    this.#onPick = onPick;
  }

  /**
   * @param {string[]} addresses Those whose busy times are known.
   * @param {Period} period
   * @param {boolean} hasClash Then it searches without being asked.
   */
  async follow(addresses, period, hasClash) {
    const wanted = { addresses, period };
    if (JSON.stringify(wanted) === JSON.stringify(this.#wanted)) return;
    this.#wanted = wanted;
    this.button.hidden = !addresses.length;
    this.element.replaceChildren();
    // The rows of the attendees are enough, should this fail.
    if (hasClash) await this.#search().catch(() => {});
  }

  #search = latest(async (signal) => {
    const wanted = this.#wanted;
    if (!wanted) return;
    const { addresses, period } = wanted;
    const first = dateOf(period.start) > today() ? dateOf(period.start) : today();
    const length = minutesBetween(period.start, period.end);
    const end = addDays(first, SEARCH_DAYS + Math.floor(length / DAY));
    const address = [...new Set([boot.address, ...addresses])];
    /** @type {(Period[] | null)[]} */
    const busy = await get("busy", { start: first, end, address }, signal);
    if (wanted !== this.#wanted) return;
    const span = (/** @type {Period} */ { start, end }) => ({
      start: minutesBetween(first, start),
      end: minutesBetween(first, end),
    });
    const isWorkday = (/** @type {string} */ day) => weekdayOf(day) < SATURDAY || day === dateOf(period.start);
    const days = sequence(SEARCH_DAYS).filter((index) => isWorkday(addDays(first, index)));
    const taken = busy.flatMap((periods) => periods ?? []).map(span);
    const starts = freeStarts(taken, span(period), days, span({ start: now(), end }));
    const at = (/** @type {number} */ minutes) => addMinutes(first, minutes).slice(0, period.start.length);
    const choices = starts.map((start) => this.#choice({ start: at(start), end: at(start + length) }));
    const text = t(choices.length ? "calendar_busy.all_free" : "calendar_busy.no_time");
    this.element.replaceChildren(h("p", { class: "help" }, text), ...choices);
  });

  /** @param {Period} period */
  #choice(period) {
    const { start } = period;
    const time = isDate(start) ? formatDays(start, lastDay(period)) : `${format(start, "day")}, ${formatHours(period)}`;
    const pick = () => {
      this.button.focus();
      this.#onPick(period);
    };
    const label = `${weekdayName(weekdayOf(start))} ${time}`;
    return button("suggestion", label, pick, { class: "chip", "data-start": start });
  }
}
