// The words for a reminder, in the page and in the service worker.

/**
 * @typedef {object} Reminder
 * @property {string} id Differs for each time that it goes off.
 * @property {string} object
 * @property {string} title
 * @property {string} location
 * @property {boolean} isTask
 * @property {number | null} time When the event starts or the task is due, in Unix seconds.
 * @property {string | null} date
 * @property {boolean} allDay
 */

/**
 * When and where.
 * @param {Reminder} reminder
 * @param {string} locale
 * @param {string} [timeZone] The device's by default.
 */
export function details({ time, date, allDay, location }, locale, timeZone) {
  if (time === null) return location;
  // Chromium has no Mongolian formats. The short Swedish ones are those of ISO 8601, without words.
  const isKnown = Intl.DateTimeFormat.supportedLocalesOf(locale).length > 0;
  const format = new Intl.DateTimeFormat(isKnown ? locale : "sv", {
    dateStyle: isKnown ? "medium" : "short",
    ...(allDay ? { timeZone: "UTC" } : { timeStyle: "short", timeZone: timeZone || undefined }),
  });
  return [format.format(allDay ? Date.parse(`${date}`) : time * 1000), location].filter(Boolean).join(" · ");
}

/**
 * The view that has its event or task.
 * @param {Reminder} reminder
 * @returns {Record<string, string>}
 */
export function routeOf({ isTask, date }) {
  return isTask ? { app: "tasks" } : { app: "calendar", view: "day", date: date ?? "" };
}
