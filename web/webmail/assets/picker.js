// A dialog for choosing a folder by a part of its name.

import { boot } from "./boot.js";
import { h, icon } from "./dom.js";
import { t } from "./i18n.js";
import { accounts, mailboxesOf, sortedAccounts } from "./mailboxes.js";
import { dialog } from "./overlays.js";

/**
 * @param {string} title
 * @param {(mailbox: import("./mailboxes.js").Mailbox) => boolean} isOffered
 */
export async function pickMailbox(title, isOffered) {
  const offered = sortedAccounts().flatMap(({ id }) => mailboxesOf(id)).filter(isOffered);
  const buttons = offered.map(({ id, accountId, path, icon: name }) => {
    const owner = accountId !== boot.accountId && h("small", { class: "muted" }, accounts.get(accountId)?.name);
    return h("button", { value: id }, icon(name), h("span", {}, path, " ", owner));
  });
  const choices = h("div", { class: "choices" }, ...buttons);
  const oninput = () => {
    const found = buttons.filter((it) => it.textContent?.toLowerCase().includes(input.value.trim().toLowerCase()));
    choices.replaceChildren(...(found.length ? found : [h("p", { class: "muted" }, t("common.empty"))]));
  };
  const input = h("input", { "aria-label": t("mail.find_folder"), placeholder: t("mail.find_folder"), oninput });
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    const distance = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!distance) return;
    event.preventDefault();
    const stops = [input, ...choices.querySelectorAll("button")];
    stops[stops.findIndex((it) => it === event.target) + distance]?.focus();
  };
  const id = await dialog(title, [h("div", { class: "stack", onkeydown }, input, choices)]);
  return offered.find((mailbox) => mailbox.id === id);
}
