// Texts, numbers and dates in the user's language.

import { boot } from "./boot.js";

const language = document.documentElement.lang;
/** With the browser's region, which decides the order of day and month. */
export const locale = navigator.languages.find((tag) => tag.startsWith(`${language}-`))?.split("@")[0] ?? language;

/** @type {Record<string, Intl.DateTimeFormatOptions>} */
const DATE_STYLES = {
  today: { timeStyle: "short" },
  thisYear: { month: "short", day: "numeric" },
  older: { dateStyle: "medium" },
  full: { dateStyle: "medium", timeStyle: "short" },
};
/** Each takes milliseconds to make. @type {Record<string, Intl.DateTimeFormat>} */
const dateFormats = {};

/**
 * @param {string} key
 * @param {Record<string, string | number>} values
 */
export function t(key, values = {}) {
  return (boot.texts[key] ?? `⟦${key}⟧`).replace(/\{(\w+)\}/g, (placeholder, name) => {
    const value = values[name] ?? placeholder;
    return typeof value === "number" ? formatNumber(value) : value;
  });
}

/** @param {number} number */
export function formatNumber(number) {
  return number.toLocaleString(locale);
}

/** @param {number} bytes */
export function formatSize(bytes) {
  const units = t("mail.size_units").split(" ");
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), units.length - 1);
  const size = bytes / 1024 ** power;
  return `${formatNumber(Number(size.toFixed(size < 10 ? 1 : 0)))} ${units[power]}`;
}

/**
 * The time if it is today, and otherwise the day.
 * @param {string} text
 */
export function formatDate(text) {
  const [date, now] = [new Date(text), new Date()];
  if (date.toDateString() === now.toDateString()) return format(date, "today");
  return format(date, date.getFullYear() === now.getFullYear() ? "thisYear" : "older");
}

/** @param {string} text */
export function formatDateTime(text) {
  return format(new Date(text), "full");
}

/**
 * @param {Date} date
 * @param {string} style
 */
function format(date, style) {
  const { timeStyle } = DATE_STYLES[style];
  // Chromium has no Mongolian formats. The short Swedish ones are those of ISO 8601, without words.
  dateFormats[style] ??= Intl.DateTimeFormat.supportedLocalesOf(locale).length
    ? new Intl.DateTimeFormat(locale, DATE_STYLES[style])
    : new Intl.DateTimeFormat("sv", { timeStyle, dateStyle: style === "today" ? undefined : "short" });
  return Number.isNaN(date.getTime()) ? "" : dateFormats[style].format(date);
}
