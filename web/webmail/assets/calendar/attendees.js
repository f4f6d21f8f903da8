// The field for an event's attendees and rooms, with their busy times on the days of the event.

import { formatAddress, isValid, toAscii } from "../compose/addresses.js";
import { Recipients } from "../compose/recipients.js";
import { h, loadStyle } from "../dom.js";
import { t } from "../i18n.js";
import { addDays, dateOf, formatPeriod, lastDay, minutesBetween } from "./dates.js";
import { get, latest } from "./server.js";
import { Suggestions } from "./suggestions.js";
import { options, styled } from "./widgets.js";

/** @typedef {import("./dates.js").Period} Period @typedef {import("./server.js").Person} Person */

const LOOKUP_DELAY_MS = 300;
const LOOKUPS_MAX = 50;
const TONES = { free: "good", busy: "bad", unknown: "neutral", invited: "neutral" };

export class AttendeesField {
  label = t("calendar.attendees");
  #stored;
  #period;
  #timer = 0;
  #recipients = new Recipients("attendees", this.label, [], () => this.follow(this.#period));
  #rows = h("ul", { class: "calendar-availability", "aria-label": t("calendar_busy.title") });
  /** @type {{address: string, name: string, kind: string}[]} */
  #rooms = [];
  #roomList = h("select", { name: "room", "aria-label": t("calendar_busy.add_room"), hidden: true });
  #suggestions;

  /**
   * @param {import("./server.js").EventValues} stored
   * @param {{onTime: (period: Period) => void, onRoom: (name: string) => void}} listeners For what the user picks.
   */
  constructor(stored, { onTime, onRoom }) {
    this.#stored = stored;
    this.#period = stored.period;
    this.#suggestions = new Suggestions(onTime);
    const tools = h("div", { class: "calendar-planning" }, this.#roomList, this.#suggestions.button);
    this.element = h("div", {}, this.#recipients.element, this.#rows, tools, this.#suggestions.element);
    this.#roomList.addEventListener("change", () => {
      const room = this.#roomOf(this.#roomList.value);
      if (!room) return;
      this.#recipients.value = [...this.#recipients.value, { name: room.name, email: room.address }];
      if (room.kind === "room") onRoom(room.name);
      this.#offerRooms([]);
      this.follow(this.#period);
    });
    // The form works without them.
    get("rooms", {}).catch(() => []).then((rooms) => {
      this.#rooms = rooms;
      if (!rooms.length) return;
      this.#offerRooms([]);
      this.follow(this.#period);
    });
  }

  get() {
    return this.#recipients.value.map(({ name, email }) => ({ name: name || null, email: toAscii(email) }));
  }

  /** @param {Person[]} people */
  set(people) {
    this.#recipients.value = people;
  }

  /** @param {Person[]} people */
  describe(people) {
    return people.map(formatAddress).join(", ");
  }

  withKind = (/** @type {Person} */ person) => ({ ...person, kind: this.#roomOf(person.email)?.kind });

  /** @param {Period} period */
  follow(period) {
    this.#period = period;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.#lookUp, LOOKUP_DELAY_MS);
  }

  #lookUp = latest(async (signal) => {
    const people = this.get().filter(isValid).slice(0, LOOKUPS_MAX);
    const days = { start: dateOf(this.#period.start), end: addDays(lastDay(this.#period), 1) };
    const address = people.map(({ email }) => email);
    const rooms = this.#rooms.slice(0, LOOKUPS_MAX).map((room) => room.address);
    const ask = (/** @type {string[]} */ address) =>
      address.length ? get("busy", { ...days, address }, signal).catch(() => []) : [];
    const [busy, booked] = await Promise.all([ask(address), ask(rooms)]);
    signal.throwIfAborted();
    this.#rows.replaceChildren(...people.map((person, index) => this.#row(person, busy[index], days)));
    this.#offerRooms(booked);
    const hasClash = address.some((email, index) => busy[index] && this.#state(email, busy[index]) === "busy");
    await this.#suggestions.follow(address.filter((_, index) => busy[index]), this.#period, hasClash);
  });

  /** @param {string} email */
  #roomOf(email) {
    return this.#rooms.find(({ address }) => address.toLowerCase() === email.toLowerCase());
  }

  /** @param {(Period[] | null)[]} booked In the order of the rooms. */
  #offerRooms(booked) {
    const chosen = this.get().map(({ email }) => this.#roomOf(email));
    const choices = this.#rooms.flatMap((room, index) => {
      const busy = booked[index];
      const label = busy ? `${room.name} · ${t(`calendar_busy.${this.#state(room.address, busy)}`)}` : room.name;
      return chosen.includes(room) ? [] : options([[room.address, label]]);
    });
    this.#roomList.replaceChildren(...options([["", t("calendar_busy.add_room")]]), ...choices);
    this.#roomList.hidden = !this.#rooms.length;
  }

  /** @param {Person} person @param {Period[] | undefined} busy @param {Period} days */
  #row({ name, email }, busy, days) {
    const share = (/** @type {string} */ to) => minutesBetween(days.start, to) / minutesBetween(days.start, days.end);
    const block = (/** @type {Period} */ period, kind = "busy") => {
      const element = h("span", { class: kind, title: formatPeriod(period) });
      return styled(element, { from: share(period.start), to: share(period.end) });
    };
    const label = `${t("calendar_busy.busy")}: ${busy?.map(formatPeriod).join("; ") || "—"}`;
    const line = h("span", { class: "calendar-timeline", role: "img", "aria-label": label });
    line.append(...(busy ?? []).map((period) => block(period)), block(this.#period, "wanted"));
    const state = busy ? this.#state(email, busy) : "unknown";
    const badge = h("span", { class: `badge ${TONES[state]}` }, t(`calendar_busy.${state}`));
    return h("li", { "data-email": email }, h("bdi", {}, name ?? email), line, badge);
  }

  /** @param {string} email @param {Period[]} busy */
  #state(email, busy) {
    const clashes = busy.filter((period) => overlap(period, this.#period) > 0);
    if (!clashes.length) return "free";
    // Whoever is already invited is busy with this very event.
    const { attendees, period: own } = this.#stored;
    const isOwn = clashes.every((period) => overlap(period, this.#period, own) === overlap(period, this.#period));
    return isOwn && attendees.some((person) => person.email === email) ? "invited" : "busy";
  }
}

/** The minutes that all periods have in common. @param {Period[]} periods */
function overlap(...periods) {
  return Math.min(...periods.flatMap(({ start }) => periods.map(({ end }) => minutesBetween(start, end))));
}

await loadStyle(new URL("../compose/compose.css", import.meta.url));
