// Small elements of the reading pane.

import { h } from "../dom.js";
import { t } from "../i18n.js";

/**
 * @param {string} name Its class, and the key of its label.
 * @param {() => unknown} action
 * @param {Node[]} before
 */
export function button(name, action, ...before) {
  return h("button", { type: "button", class: name, onclick: action }, ...before, t(`reader.${name}`));
}

/**
 * @param {string} classes
 * @param {string} text
 * @param {Node[]} buttons
 */
export function notice(classes, text, ...buttons) {
  return h("div", { class: `notice ${classes}` }, h("span", {}, text), ...buttons);
}

/**
 * Fills an element with what `load` makes, or with its error and a button to try again.
 * @param {HTMLElement} element
 * @param {() => Promise<Node[]>} load
 */
export async function fill(element, load) {
  element.replaceChildren(h("p", { class: "muted" }, t("reader.loading")));
  try {
    element.replaceChildren(...(await load()));
  } catch (error) {
    const text = /** @type {Error} */ (error).message;
    element.replaceChildren(notice("bad", text, button("retry", () => fill(element, load))));
  }
}
