// What one row of the list shows.

import { boot } from "./boot.js";
import { h, icon } from "./dom.js";
import { formatDate, t } from "./i18n.js";
import { mailboxOf } from "./mailboxes.js";

/** @import {Item, Results} from "./results.js" */

/** @type {Record<string, string>} */
const ENTITIES = { "&amp;": "&", "&lt;": "<", "&gt;": ">", "&quot;": '"', "&#39;": "'" };

/**
 * @param {HTMLElement} row
 * @param {Results} results
 * @param {Item} item
 */
export function fillRow(row, results, item) {
  const members = results.members(item);
  const isUnread = members.some(({ keywords }) => !keywords.$seen && !keywords.$draft);
  const isFlagged = members.some(({ keywords }) => keywords.$flagged);
  const thread = item.thread?.length ? item.thread : [item];
  const mailbox = mailboxOf(results.view.accountId, results.view.mailboxId ?? Object.keys(item.mailboxIds)[0]);
  const isOutgoing = mailbox?.role === "sent" || mailbox?.role === "drafts";
  const people = isOutgoing && item.to?.length
    ? t("mail.to", { names: names(item.to) })
    : names(thread.flatMap(({ from }) => from ?? []));
  const subject = item.subject?.trim() || t("reader.no_subject");
  const states = [isUnread && "unread", isFlagged && "flagged", item.hasAttachment && "attachment"];
  row.dataset.id = item.id;
  row.classList.toggle("unread", isUnread);
  row.classList.toggle("flagged", isFlagged);
  return [
    h("span", { class: "row-check" }, icon("check")),
    h(
      "span",
      { class: "row-top" },
      h("span", { class: "unseen" }, states.flatMap((state) => (state ? `${t(`mail.${state}`)}, ` : [])).join("")),
      h("bdi", { class: "row-people" }, people || t("reader.no_sender")),
      thread.length > 1 && h("span", { class: "row-count" }, thread.length > 99 ? "99+" : `${thread.length}`),
      thread.some(({ keywords }) => keywords.$draft) && h("span", { class: "row-draft" }, t("mail.draft")),
      h(
        "time",
        { datetime: item.receivedAt },
        item.keywords.$answered && icon("reply"),
        item.hasAttachment && icon("attachment"),
        formatDate(item.receivedAt),
      ),
    ),
    h("bdi", { class: "row-subject" }, ...marked(item.snippet?.subject, subject)),
    h(
      "span",
      { class: "row-preview" },
      !results.view.mailboxId && h("span", { class: "row-folder" }, mailbox?.label),
      // A row has room for only a few words before the match.
      ...marked(item.snippet?.preview?.replace(/^[^<]{8,}?\s([^<]{0,16}<mark>)/, "…$1"), item.preview),
    ),
    h("span", { class: "row-flag" }, icon("flag")),
  ];
}

/** @param {import("./results.js").Address[]} addresses */
function names(addresses) {
  const people = [...new Map(addresses.map((it) => [it.email?.toLowerCase(), it.name?.trim() || it.email || ""]))];
  const short = people.map(([email, name]) => (email === boot.address ? t("mail.me") : name.split(/[\s,@]/)[0]));
  return (people.length === 1 ? people[0][1] : short.join(", ")).replace(/\p{Bidi_Control}/gu, "");
}

/**
 * A snippet is escaped text with `mark` elements (RFC 8621 5). It is not parsed as HTML.
 * @param {string | null | undefined} snippet
 * @param {string} fallback
 */
function marked(snippet, fallback) {
  if (!snippet) return [fallback];
  return snippet.split(/<\/?mark>/).map((piece, index) => {
    const text = piece.replace(/&#?\w+;/g, (entity) => ENTITIES[entity] ?? entity);
    return index % 2 ? h("mark", {}, text) : text;
  });
}
