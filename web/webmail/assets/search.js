// Turns the text of the search box into filter conditions (RFC 8621 4.4.1).

import { t } from "./i18n.js";

/** @type {Map<string, object>} */
const STATES = new Map([
  ["has:attachment", { hasAttachment: true }],
  ["has:attachments", { hasAttachment: true }],
  ["is:unread", { notKeyword: "$seen" }],
  ["is:read", { hasKeyword: "$seen" }],
  ["is:flagged", { hasKeyword: "$flagged" }],
  ["is:starred", { hasKeyword: "$flagged" }],
  ["is:answered", { hasKeyword: "$answered" }],
]);
const TERM = /(-(?=\S))?(?:(from|to|cc|bcc|subject|body|has|is|before|after):\s*)?("[^"]*"?|\S+)/gi;

/**
 * Throws an error for the user if a term makes no sense.
 * @param {string} text
 */
export function parseSearch(text) {
  return [...text.replace(/[“”„«»]/g, '"').matchAll(TERM)].map(([, minus, field = "text", value]) => {
    const found = condition(field.toLowerCase(), value);
    return minus ? { operator: "NOT", conditions: [found] } : found;
  });
}

/**
 * @param {string} field
 * @param {string} value
 */
function condition(field, value) {
  if (field === "before" || field === "after") return { [field]: startOfDay(value) };
  if (field !== "has" && field !== "is") return { [field]: value };
  const state = STATES.get(`${field}:${value.toLowerCase()}`);
  if (!state) throw new Error(t("mail.bad_term", { term: `${field}:${value}` }));
  return state;
}

/**
 * In the user's time zone.
 * @param {string} text Such as 2026-03-31, 2026/3/31, 31.03.2026, 2026-03 or 2026.
 */
function startOfDay(text) {
  const parts = text.split(/[-/.]/).map(Number);
  const [year, month = 1, day = 1] = /^\d\d?\.\d\d?\.\d{4}$/.test(text) ? parts.reverse() : parts;
  const date = new Date(year, month - 1, day);
  const isReal = year >= 1000 && year <= 9999 && date.getMonth() === month - 1 && date.getDate() === day;
  if (!isReal) throw new Error(t("mail.bad_date", { term: text }));
  return date.toISOString().replace(".000", "");
}
