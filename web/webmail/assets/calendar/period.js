// The fields for an event's start and end, and their time zone.

import { h } from "../dom.js";
import { t, timeZone } from "../i18n.js";
import { addDays, addMinutes, dateOf, formatPeriod, inZone, isDate, lastDay, minutesBetween } from "./dates.js";
import { zoneLabel } from "./dates.js";
import { checkField } from "./form.js";
import { dateInput, options } from "./widgets.js";

/** @typedef {import("./dates.js").Period} Period */

/**
 * @param {(period: Period) => void} onChange Called with valid periods only.
 * @returns {import("./form.js").Field<Period> & {moveTo: (period: Period) => void}} `moveTo` keeps the zone.
 */
export function periodField(onChange) {
  const [start, end] = [moment("start", "09:00"), moment("end", "10:00")];
  const allDay = checkField("allDay", t("calendar.all_day"));
  const zone = h("select", { name: "timeZone", "aria-label": t("mail_settings.time_zone") });
  const atHome = h("p", { class: "help calendar-at-home", "aria-live": "polite" });
  let minutes = 0;
  /** @returns {Period} */
  const get = () => {
    if (!allDay.get() || !end.isValid()) return { start: start.get(), end: end.get(), zone: zone.value };
    return { start: start.date.value, end: addDays(end.date.value, 1) };
  };
  const update = () => {
    for (const { time } of [start, end]) time.hidden = time.disabled = allDay.get();
    zone.hidden = allDay.get();
    atHome.textContent = "";
    end.date.setCustomValidity("");
    if (!start.isValid() || !end.isValid()) return;
    const isBackwards = allDay.get() ? end.date.value < start.date.value : end.get() < start.get();
    if (isBackwards) return end.date.setCustomValidity(t("calendar.ends_before_start"));
    minutes = minutesBetween(start.get(), end.get());
    if (!zone.hidden && zone.value !== timeZone()) atHome.textContent = describeInZone(inZone(get()));
    onChange(get());
  };
  const set = (/** @type {Period} */ period) => {
    const chosen = period.zone ?? timeZone();
    const zones = [...new Set([...Intl.supportedValuesOf("timeZone"), "UTC", timeZone(), chosen])].sort();
    zone.replaceChildren(...options(zones.map((name) => [name, zoneLabel(name)])));
    zone.value = chosen;
    allDay.set(isDate(period.start));
    start.set(period.start);
    end.set(allDay.get() ? lastDay(period) : period.end);
    update();
  };
  start.element.addEventListener("change", () => start.isValid() && end.set(addMinutes(start.get(), minutes)));
  allDay.element.addEventListener("change", () => {
    // An event that ends at midnight does not take the next day.
    if (end.isValid() && end.time.value === "00:00" && end.get() > start.get()) end.set(addMinutes(end.get(), -1));
  });
  const both = h("div", { class: "calendar-pair" }, start.element, end.element);
  const kind = h("div", { class: "calendar-pair calendar-when" }, allDay.element, zone);
  const element = h("div", { onchange: update }, both, kind, atHome);
  const moveTo = (/** @type {Period} */ period) => set({ ...inZone(period, zone.value), zone: zone.value });
  const describe = (/** @type {Period} */ period) => (period.zone ? describeInZone(period) : formatPeriod(period));
  return { label: t("common.time"), element, get, set, describe, moveTo };
}

/** @param {Period} period */
export function describeInZone(period) {
  return `${formatPeriod(period)} (${zoneLabel(period.zone ?? timeZone())})`;
}

/** @param {string} name @param {string} value The time that an all-day event gets. */
function moment(name, value) {
  const date = dateInput(`${name}Date`, t("calendar.date"));
  const time = h("input", { type: "time", name: `${name}Time`, value, required: true, "aria-label": t("common.time") });
  const inputs = h("div", { class: "calendar-line" }, date, time);
  return {
    date,
    time,
    element: h("fieldset", {}, h("legend", {}, t(`calendar.${name}`)), inputs),
    isValid: () => isDate(date.value) && date.value >= date.min,
    get: () => `${date.value}T${time.value || value}`,
    set(/** @type {string} */ text) {
      date.value = dateOf(text);
      time.value = text.slice(11) || time.value;
    },
  };
}
