// The calendar's requests and their types.

import { repeat } from "../jmap.js";
import { read, write } from "../shared/api.js";
import { zoneNames } from "./dates.js";

/**
 * @typedef {import("./dates.js").Period} Period
 * @typedef {{calendar: string, name: string, etag?: string, occurrence?: number | null, isRedacted?: boolean}} Target
 *   A new object has no ETag. In a series, `occurrence` is the original start in Unix seconds.
 * @typedef {{target: Target, title: string, location: string, period: Period, isCancelled: boolean,
 *   answer: string | null}} Listed Only an invitation has an answer.
 * @typedef {{name: string | null, email: string, kind?: string}} Person A room or equipment has a kind.
 * @typedef {{frequency: string, interval: number, weekdays: number[], monthly: string, count: number | null,
 *   until: string | null}} Repeat Without weekdays, a weekly event keeps to that of its start.
 * @typedef {{calendar: string, title: string, location: string, description: string, period: Period, repeat: Repeat,
 *   reminders: number[], attendees: Person[], isFree: boolean, isPrivate: boolean}} EventValues
 * @typedef {{target: Target, values: EventValues, scopes: string[], organizer?: Person | null, isCancelled?: boolean,
 *   answer?: string | null, answers?: Record<string, string>, hasAttendees?: boolean,
 *   inOwnZone?: {zone: string, period: Period, repeat: Repeat} | null}} CalendarEvent
 *   `hasAttendees` covers the whole series. `inOwnZone` is there if the event's zone is not the user's.
 * @typedef {{calendar: string, title: string, description: string, due: string, priority: number}} TaskValues
 * @typedef {{target: Target, values: TaskValues, isDone?: boolean, isRecurring?: boolean}} Task
 */

/** @param {string} path @param {Record<string, string | string[]>} query @param {AbortSignal} [signal] */
export function get(path, query, signal) {
  return read(`calendar/${path}`, { ...query, zone: zoneNames() }, signal);
}

/** @param {string} path @param {Record<string, unknown>} body */
export function post(path, body) {
  const attempt = () => write(`calendar/${path}`, { ...body, zone: zoneNames() });
  // A split can take two writes, and the same request completes it.
  return body.scope === "following" ? repeat(attempt) : attempt();
}

/** @param {"event" | "task"} kind @param {Target} target */
export function load(kind, { calendar, name, occurrence }) {
  return get(kind, { calendar, name, occurrence: String(occurrence ?? "") });
}

/** The browser chooses the name, so that a second attempt to save makes no duplicate. */
export function newName() {
  return `${crypto.randomUUID()}.ics`;
}

/**
 * Wraps a task so that each run aborts the one before it.
 * @param {(signal: AbortSignal) => Promise<void>} task
 */
export function latest(task) {
  let running = new AbortController();
  return async () => {
    running.abort();
    const { signal } = (running = new AbortController());
    try {
      await task(signal);
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  };
}
