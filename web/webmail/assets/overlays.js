// What appears above the page: toasts, dialogs and menus.

import { h, icon, tool } from "./dom.js";
import { t } from "./i18n.js";

/** @typedef {{label: string, icon?: string, name?: string, run: () => unknown}} MenuItem */

const TOASTS_MAX = 3;
const toasts = h("div", { class: "toasts", role: "status", "aria-atomic": "false" });
document.body.append(toasts);
/** @type {(() => unknown) | undefined} */
let lastUndo;

/**
 * @param {string} text
 * @param {() => unknown} [undo]
 * @param {number} [milliseconds] With a time of its own, it is not replaced by the next toast.
 */
export function toast(text, undo, milliseconds) {
  const run = () => {
    element.remove();
    if (lastUndo === run) lastUndo = undefined;
    return undo?.();
  };
  /** @type {HTMLElement} */
  const element = h(
    "div",
    { class: "toast", "data-timed": Boolean(milliseconds) },
    h("span", {}, text),
    undo && h("button", { type: "button", class: "undo", onclick: run }, t("mail.undo")),
    tool("close", t("mail.close"), () => element.remove()),
  );
  if (undo) lastUndo = run;
  toasts.querySelector(".toast:not([data-timed])")?.remove();
  if (toasts.children.length >= TOASTS_MAX) toasts.firstChild?.remove();
  toasts.append(element);
  const expire = () => {
    if (!milliseconds && element.matches(":hover, :focus-within")) setTimeout(expire, 1000);
    else element.remove();
  };
  setTimeout(expire, milliseconds || 10_000);
}

/** Works after the toast has gone, too. */
export function undoLast() {
  return lastUndo?.();
}

/**
 * Resolves to the value of the button that closed it, which is empty if it was cancelled.
 * @param {string} title
 * @param {Node[]} content
 * @param {string} [label] Of the button that accepts.
 * @returns {Promise<string>}
 */
export function dialog(title, content, label) {
  const onclick = () => element.close();
  const cancel = h("button", { type: "button", onclick }, t(label ? "common.cancel" : "mail.close"));
  const accept = label && h("button", { class: "primary", value: "yes" }, label);
  const buttons = h("div", { class: "inline" }, cancel, accept);
  const form = h("form", { method: "dialog", class: "stack" }, h("h2", {}, title), ...content, buttons);
  /** @type {HTMLDialogElement} */
  const element = h("dialog", { class: "prompt", "aria-label": title }, form);
  document.body.append(element);
  element.showModal();
  return new Promise((resolve) => {
    element.addEventListener("close", () => {
      element.remove();
      resolve(element.returnValue);
    });
  });
}

/**
 * @param {string} question
 * @param {string} label
 */
export async function confirm(question, label) {
  return Boolean(await dialog(question, [], label));
}

/**
 * @param {string} title
 * @param {string} label
 */
export async function prompt(title, label, value = "") {
  const input = h("input", { value, required: true, autocomplete: "off" });
  const closed = dialog(title, [h("label", {}, label, input)], t("common.save"));
  input.select();
  return (await closed) ? input.value.trim() : null;
}

/**
 * @param {HTMLElement} anchor
 * @param {(MenuItem | false | undefined)[]} items
 */
export function openMenu(anchor, items) {
  const close = () => {
    menu.remove();
    /** @type {HTMLElement | null} */ (anchor.closest("button, [tabindex]"))?.focus();
  };
  const buttons = items.flatMap((item) => {
    if (!item) return [];
    const onclick = () => {
      close();
      return item.run();
    };
    const attributes = { type: "button", role: "menuitem", "data-action": item.name, onclick };
    return h("button", attributes, item.icon && icon(item.icon), item.label);
  });
  const menu = h("div", { class: "popup", role: "menu", popover: true, "aria-label": anchor.ariaLabel }, ...buttons);
  menu.addEventListener("toggle", () => menu.matches(":popover-open") || menu.remove());
  menu.addEventListener("keydown", (event) => {
    event.stopPropagation();
    const at = buttons.findIndex((button) => button === document.activeElement);
    const next = { ArrowDown: (at + 1) % buttons.length, ArrowUp: at - 1, Home: 0, End: -1 }[event.key];
    if (next !== undefined) buttons.at(next)?.focus();
    else if (["Escape", "Tab"].includes(event.key)) close();
    else return;
    event.preventDefault();
  });
  (anchor.closest("dialog, [role=dialog], nav, main") ?? document.querySelector("main"))?.append(menu);
  menu.showPopover();
  const { left, top, bottom } = anchor.getBoundingClientRect();
  const fitsBelow = bottom + menu.offsetHeight + 8 < innerHeight;
  menu.style.left = `${Math.max(4, Math.min(left, innerWidth - menu.offsetWidth - 8))}px`;
  menu.style.top = `${Math.max(4, fitsBelow ? bottom + 4 : top - menu.offsetHeight - 4)}px`;
  buttons[0]?.focus();
}
