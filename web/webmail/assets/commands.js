// What buttons, menus and keys do to rows: to the selected ones, the open one or the one under the cursor.

import { may, move, moveToRole, remove, setKeyword } from "./actions.js";
import { t } from "./i18n.js";
import { compose } from "./lazy.js";
import { list } from "./list.js";
import { pickMailbox } from "./picker.js";
import { closeThread, currentMailbox, navigate, route } from "./route.js";

/** @import {Mailbox, Right} from "./mailboxes.js" */
/** @import {Target} from "./actions.js" */

export class Rows {
  #results = list.results;

  /** @param {string[]} keys */
  constructor(keys, isInverted = false) {
    this.keys = new Set(keys);
    this.isInverted = isInverted;
  }

  static open() {
    return new Rows(list.openKey ? [list.openKey] : []);
  }

  static current() {
    if (list.selectedCount) return new Rows([...list.selection], list.isInverted);
    const item = list.results.at(list.cursor);
    const isPointed = item && (!list.openKey || document.activeElement === list.element);
    return isPointed ? new Rows([list.results.keyOf(item)]) : Rows.open();
  }

  /** The commands that apply and that the user has the rights for. */
  get commands() {
    const role = currentMailbox()?.role;
    const mayMove = this.may("mayRemoveItems");
    const isUnread = this.#emails.some(({ keywords }) => !keywords.$seen);
    const isFlagged = this.#emails.some(({ keywords }) => keywords.$flagged);
    const to = (/** @type {string} */ role) => () => this.#takeAway((target) => moveToRole(target, role));
    /** @type {[boolean, string, string, () => Promise<void>][]} */
    const table = [
      [mayMove && role !== "archive", "archive", "archive", to("archive")],
      [mayMove && role !== "junk", "junk", "junk", to("junk")],
      [mayMove && role === "junk", "not_junk", "inbox", to("inbox")],
      [mayMove, "delete", "trash", () => this.#takeAway(remove)],
      [mayMove, "move", "move", () => this.#pickAndMove()],
      [this.may("maySetSeen") && isUnread, "read", "read", () => this.setSeen(true)],
      [this.may("maySetSeen") && !isUnread, "unread", "unread", () => this.setSeen(false)],
      [this.may("maySetKeywords"), isFlagged ? "unflag" : "flag", "flag", () => this.#mark("$flagged", !isFlagged)],
    ];
    const offered = table.filter(([isOffered]) => isOffered);
    return offered.map(([, name, icon, run]) => ({ name, icon, run, label: t(`mail_command.${name}`) }));
  }

  /** @param {string[]} names The first of these that applies is run. */
  run(...names) {
    return this.commands.find(({ name }) => names.includes(name))?.run();
  }

  /** @param {Right} right */
  may(right) {
    if (!this.isInverted && !this.keys.size) return false;
    const { accountId } = this.#results.view;
    return currentMailbox()?.myRights[right] ?? this.#emails.every((it) => may(accountId, it, right));
  }

  /** @param {Mailbox} mailbox */
  mayMoveTo(mailbox) {
    return mailbox.myRights.mayAddItems && mailbox.id !== this.#results.view.mailboxId && this.may("mayRemoveItems");
  }

  /** @param {Mailbox} mailbox */
  moveTo(mailbox) {
    return this.#takeAway((target) => move(target, mailbox));
  }

  /** @param {boolean} isSeen */
  async setSeen(isSeen) {
    if (!this.may("maySetSeen")) return;
    if (!isSeen && this.#has(list.openKey)) closeThread();
    await this.#mark("$seen", isSeen);
  }

  /**
   * @param {"$seen" | "$flagged"} keyword
   * @param {boolean} isSet
   */
  async #mark(keyword, isSet) {
    await setKeyword(await this.#target(), keyword, isSet);
    // The rows may leave a filtered list, and must not stay selected out of sight.
    const { filter, q } = this.#results.view;
    if (list.results === this.#results && (filter || /\bis:/i.test(q ?? ""))) this.#deselect();
  }

  async #pickAndMove() {
    const mailbox = await pickMailbox(t("mail_command.move"), (it) => this.mayMoveTo(it));
    if (mailbox) await this.moveTo(mailbox);
  }

  /** @param {(target: Target) => Promise<void>} action */
  async #takeAway(action) {
    const { openKey } = list;
    await action(await this.#target());
    if (list.results !== this.#results) return;
    this.#deselect();
    await list.refresh();
    const isGone = list.results.indexOf(openKey) === undefined;
    if (openKey === list.openKey && this.#has(openKey) && isGone) closeThread();
  }

  #deselect() {
    if (this.isInverted) list.selectAll(false);
    else list.select([...this.keys], false);
  }

  #target() {
    return this.#results.target([...this.keys], this.isInverted);
  }

  /** @param {string | undefined} key */
  #has(key) {
    return key !== undefined && this.keys.has(key) !== this.isInverted;
  }

  /** Those that are loaded. */
  get #emails() {
    const results = this.#results;
    return results.items.filter((item) => this.#has(results.keyOf(item))).flatMap((item) => results.members(item));
  }
}

/** @param {number} index */
export async function openRow(index) {
  const item = await list.moveTo(index);
  if (item?.keywords.$draft) await compose({ mode: "draft", accountId: list.results.view.accountId, emailId: item.id });
  else if (item) read(item);
}

/**
 * Moves the cursor, and the reading pane with it if that is open.
 * @param {number} distance
 */
export async function step(distance) {
  // When the open row has left a filtered list, its successor is already under the cursor.
  const hasLeft = list.openKey && list.results.at(list.cursor) && list.results.indexOf(list.openKey) === undefined;
  const item = await list.moveTo(list.cursor + distance - (hasLeft && distance > 0 ? 1 : 0));
  if (!list.openKey) list.element.focus();
  else if (item) read(item);
}

export function toggleRow(index = list.cursor) {
  const item = list.results.at(index);
  if (!item) return;
  const key = list.results.keyOf(item);
  list.cursor = index;
  list.select([key], !list.isSelected(key));
}

/**
 * Selects from the cursor to a row.
 * @param {number} index
 */
export async function selectTo(index) {
  const { results } = list;
  const start = Math.max(0, list.cursor);
  await list.moveTo(index);
  const keys = await results.keysBetween(Math.min(start, list.cursor), Math.max(start, list.cursor));
  if (results === list.results) list.select(keys, true);
}

/**
 * The back button leads to the list, not through every conversation that was read.
 * @param {import("./results.js").Item} item
 */
function read(item) {
  navigate({ ...route(), thread: item.threadId, email: item.id }, Boolean(route().thread));
}
