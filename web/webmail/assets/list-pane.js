// The middle pane: the list with its title, filters and commands, and what the pointer does in it.

import { Rows, openRow, selectTo, toggleRow } from "./commands.js";
import { h, icon, redraw, tool } from "./dom.js";
import { startDrag } from "./drag.js";
import { formatNumber, t } from "./i18n.js";
import { events } from "./jmap.js";
import { list } from "./list.js";
import { accounts } from "./mailboxes.js";
import { openMenu } from "./overlays.js";
import { pickMailbox } from "./picker.js";
import { currentMailbox, navigate, place, route } from "./route.js";

const title = h("div", { class: "list-title" });
const all = h("input", { type: "checkbox", id: "select-all", "aria-label": t("mail_command.select_all") });
const tools = h("div", { class: "list-tools" });
const status = h("div", { class: "list-status", role: "status" });
const bar = h("div", { class: "bar" }, all, tools);
export const listPane = h("div", { class: "list-pane" }, title, bar, status, list.element);

/** @param {() => Rows} rows */
export function commandButtons(rows) {
  return rows().commands.map(({ name, icon, label }, index) => {
    const button = tool(icon, label, () => rows().run(name));
    Object.assign(button.dataset, { action: name, key: index });
    return button;
  });
}

function draw() {
  const { results, selectedCount: count } = list;
  const { q, account } = route();
  const total = results.isCounted && results.total ? formatNumber(results.total) : "";
  redraw(
    title,
    h("h2", {}, q ? t("mail.results") : (currentMailbox()?.label ?? t("mail.messages"))),
    h("span", { class: "total" }, count ? t("mail.selected", { count }) : total),
    account && h("span", { class: "owner" }, accounts.get(account)?.name),
  );
  all.checked = count > 0 && count >= results.total;
  all.indeterminate = count > 0 && !all.checked;
  redraw(tools, ...(count ? commandButtons(Rows.current) : [chip("unread"), chip("flagged"), q && scope()]));
  redraw(status, message());
}

function message() {
  const { results, error } = list;
  const { q, filter } = route();
  if (error) {
    const retry = h("button", { type: "button", onclick: () => list.refresh() }, t("reader.retry"));
    return h("div", { class: "notice bad" }, h("p", {}, error.message), retry);
  }
  if (!results.isLoaded) return h("p", { class: "blank late" }, t("reader.loading"));
  if (results.total) return null;
  if (q || filter) return h("p", { class: "blank" }, icon("search"), t("common.empty"));
  const mailbox = currentMailbox();
  return h("p", { class: "blank" }, icon(mailbox?.icon ?? "folder"), t(mailbox ? "mail.empty" : "mail.no_folder"));
}

/** @param {string} filter */
function chip(filter) {
  const isOn = route().filter === filter;
  const onclick = () => navigate({ ...route(), filter: isOn ? "" : filter });
  const attributes = { type: "button", class: "chip", "aria-pressed": `${isOn}`, "data-key": filter, onclick };
  return h("button", attributes, t(`mail.${filter}`));
}

/** Limits a search to one folder, or lifts the limit. */
function scope() {
  const limit = currentMailbox();
  const onclick = async () => {
    const mailbox = limit ? undefined : await pickMailbox(t("mail.search_in"), (it) => it.myRights.mayReadItems);
    navigate({ account: (mailbox ?? place()).accountId, mailbox: mailbox?.id, q: route().q });
  };
  const attributes = { type: "button", class: "chip", "data-key": "scope", onclick };
  return h("button", attributes, limit?.label ?? t("mail.all_folders"), icon(limit ? "close" : "down"));
}

/**
 * The row of an event. A selected row stands for the whole selection.
 * @param {Event} event
 */
function hit(event) {
  const element = /** @type {HTMLElement} */ (event.target);
  const row = /** @type {HTMLElement | null} */ (element.closest(".row"));
  const index = Number(row?.ariaPosInSet) - 1;
  const item = list.results.at(index);
  if (!row || !item) return;
  const key = list.results.keyOf(item);
  return { element, row, index, key, rows: list.isSelected(key) ? Rows.current() : new Rows([key]) };
}

all.addEventListener("change", () => list.selectAll(!list.selectedCount));
list.element.addEventListener("click", (event) => {
  const found = hit(event);
  if (!found) return;
  const { element, index, key } = found;
  if (element.closest(".row-flag")) new Rows([key]).run("flag", "unflag");
  else if (event.shiftKey) selectTo(index);
  else if (event.ctrlKey || event.metaKey || element.closest(".row-check")) toggleRow(index);
  else openRow(index);
});
list.element.addEventListener("contextmenu", (event) => {
  const found = hit(event);
  if (!found?.rows.commands.length) return;
  event.preventDefault();
  // Some systems fire this event while the button is down, and releasing it would dismiss the menu.
  const open = () => setTimeout(() => openMenu(found.row, found.rows.commands));
  if (event.buttons) addEventListener("pointerup", open, { once: true });
  else open();
});
list.element.addEventListener("dragstart", (event) => {
  const found = hit(event);
  if (found) startDrag(event, found.rows);
});
events.addEventListener("list", draw);
