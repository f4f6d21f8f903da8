// The button of an event in a view. It has no listener: index.js finds the event by its `data-key`.

import { h } from "../dom.js";
import { t } from "../i18n.js";
import { formatPeriod } from "./dates.js";
import { styled, titleOf } from "./widgets.js";

/** @typedef {import("./server.js").Listed & {key: string, color?: string, mayMove: boolean}} Shown */

/** @param {Shown} event @param {string} shape @param {import("../dom.js").Child[]} content */
export function eventButton(event, shape, ...content) {
  const isOff = event.isCancelled || event.answer === "DECLINED";
  const isOpen = event.answer === "NEEDS-ACTION";
  const state = event.isCancelled ? "calendar.cancelled" : isOff ? "calendar_answer.declined" : "calendar_answer.none";
  const parts = [titleOf(event), formatPeriod(event.period), event.location, (isOff || isOpen) && t(state)];
  const attributes = {
    class: `calendar-event ${shape} ${isOff ? "off" : isOpen ? "unanswered" : ""}`,
    title: parts.filter(Boolean).join(", "),
    "data-key": event.key,
  };
  return styled(h("button", attributes, ...content), { color: event.color });
}

/** @param {Shown} event */
export function eventTitle(event) {
  return h("bdi", { class: "calendar-title" }, titleOf(event));
}
