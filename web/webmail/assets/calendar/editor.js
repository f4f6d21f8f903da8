// The form of an event.

import { h } from "../dom.js";
import { t, timeZone } from "../i18n.js";
import { isTimeZone } from "../preference-values.js";
import { AttendeesField } from "./attendees.js";
import { inZone, zoneNames } from "./dates.js";
import { Form, calendarField, checkField, textField } from "./form.js";
import { periodField } from "./period.js";
import { defaultReminders, remindersField } from "./reminders.js";
import { NEVER, RepeatField } from "./repeat.js";
import { newName } from "./server.js";
import { chooseScope } from "./widgets.js";

/** @typedef {import("./server.js").CalendarEvent} CalendarEvent */

/** The fields that a single occurrence cannot have by itself. */
const OF_THE_SERIES = ["calendar", "repeat", "isPrivate"];

/** @param {string} calendar @param {import("./dates.js").Period} period @returns {CalendarEvent} */
export function blankEvent(calendar, period) {
  const texts = { title: "", location: "", description: "" };
  const reminders = defaultReminders(period);
  const settings = { repeat: NEVER, reminders, attendees: [], isFree: false, isPrivate: false };
  return { target: { calendar, name: newName() }, values: { calendar, period, ...texts, ...settings }, scopes: [] };
}

/**
 * @param {CalendarEvent} event
 * @param {import("../collections/sidebar.js").Collection[]} calendars
 * @param {(values: import("./server.js").EventValues) => unknown} onSaved
 */
export function editEvent(event, calendars, onSaved) {
  const [repeat, reminders] = [new RepeatField(), remindersField(!event.target.etag)];
  const period = periodField((period) => {
    repeat.follow(period.start);
    reminders.follow(period);
    attendees.follow(inZone(period));
  });
  const location = textField(t("calendar.location"), h("input", { name: "location" }));
  /** @type {AttendeesField} */
  const attendees = new AttendeesField(event.values, {
    onTime: period.moveTo,
    onRoom: (name) => location.set(location.get() || name),
  });
  const fields = {
    title: textField(t("calendar.summary"), h("input", { name: "title" })),
    period,
    repeat,
    location,
    attendees,
    description: textField(t("common.description"), h("textarea", { name: "description" })),
    calendar: calendarField(calendars),
    reminders,
    isFree: checkField("free", t("calendar.free")),
    isPrivate: checkField("private", t("calendar.private")),
  };
  const organizers = [fields.title, period, repeat, location, attendees, fields.description];
  const layout = [
    // RFC 6638 3.2.2.1 lists what an attendee may change.
    ...(event.answer ? [h("p", { class: "muted" }, t("calendar.only_organizer"))] : organizers.map((it) => it.element)),
    h("div", { class: "calendar-pair" }, fields.calendar.element, reminders.element),
    h("div", { class: "calendar-pair" }, fields.isFree.element, !event.answer && fields.isPrivate.element),
  ];
  const title = t(event.target.etag ? "calendar.edit" : "calendar.create");
  const complete = (/** @type {Record<string, any>} */ changes) => {
    const { zone = timeZone() } = period.get();
    const people = changes.attendees?.map(attendees.withKind);
    return { ...changes, attendees: people, zone: zone === timeZone() ? zoneNames() : [zone] };
  };
  new Form(event, { kind: "event", title, fields, layout, valuesOf, complete, chooseScope: scopeOf, onSaved }).open();
}

/** The form shows an event on the clock of its own zone. @param {CalendarEvent} event */
function valuesOf({ values, inOwnZone }) {
  if (!inOwnZone || !isTimeZone(inOwnZone.zone)) return values;
  return { ...values, period: { ...inOwnZone.period, zone: inOwnZone.zone }, repeat: inOwnZone.repeat };
}

/** @param {string[]} scopes @param {Record<string, unknown>} changes */
function scopeOf(scopes, changes) {
  const isOfSeries = OF_THE_SERIES.some((name) => name in changes);
  return chooseScope(scopes.filter((scope) => scope !== "this" || !isOfSeries), t("common.save"));
}
