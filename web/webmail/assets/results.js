// The part of a query's results that is near the screen. Memory and requests do not grow with the mailbox.

import { call, getAll, queryAll, ref, request } from "./jmap.js";
import { parseSearch } from "./search.js";

/**
 * @typedef {{name: string | null, email: string}} Address
 * @typedef {import("./actions.js").Email & {from: Address[] | null}} Member
 * @typedef {Member & {threadId: string, to: Address[] | null, subject: string | null, preview: string,
 *   receivedAt: string, hasAttachment: boolean, thread?: Member[],
 *   snippet?: {subject: string | null, preview: string | null}}} Item
 * @typedef {{accountId: string, mailboxId?: string, q?: string, filter?: string}} View
 */

const MUTABLE = ["keywords", "mailboxIds"];
const PROPERTIES = [...MUTABLE, "threadId", "from", "to", "subject", "preview", "receivedAt", "hasAttachment"];
/** Of a longer thread, the newest messages decide what its row shows. */
const MEMBERS_MAX = 100;

export class Results {
  position = 0;
  /** @type {Item[]} */
  items = [];
  /** A lower bound until `isCounted`. */
  total = 0;
  isCounted = false;
  isLoaded = false;
  /** The emails that "select all" stands for. Later ones are not among them. @type {Promise<Set<string>>} */
  snapshot = Promise.resolve(new Set());

  /** @param {View} view */
  constructor(view) {
    this.view = view;
    /** A search lists single messages. */
    this.isThreaded = !view.q;
  }

  get query() {
    const { accountId, mailboxId, q, filter } = this.view;
    const conditions = [...parseSearch(q ?? ""), ...parseSearch(filter ? `is:${filter}` : "")];
    if (mailboxId) conditions.unshift({ inMailbox: mailboxId });
    return {
      accountId,
      filter: conditions.length === 1 ? conditions[0] : { operator: "AND", conditions },
      sort: [{ property: "receivedAt", isAscending: false }],
      collapseThreads: this.isThreaded,
    };
  }

  /**
   * @param {number} index
   * @returns {Item | undefined}
   */
  at(index) {
    return this.items[index - this.position];
  }

  /**
   * What identifies a row while replies arrive.
   * @param {{id: string, threadId: string}} email
   */
  keyOf(email) {
    return this.isThreaded ? email.threadId : email.id;
  }

  /** @param {string | undefined} key */
  indexOf(key) {
    const at = this.items.findIndex((item) => this.keyOf(item) === key);
    return at < 0 ? undefined : this.position + at;
  }

  /**
   * The emails of a row that are in the list's mailbox.
   * @param {Item} item
   */
  members(item) {
    const others = item.thread?.filter((it) => it.id !== item.id && it.mailboxIds[this.view.mailboxId ?? ""]);
    return [...(others ?? []), item];
  }

  /**
   * Gets rows. The first time it asks for nothing that needs the thread of every message.
   * @param {number} position
   * @param {number} limit
   * @param {number | undefined} anchorIndex A row to keep in the range even if much has arrived above it.
   * @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async load(position, limit, anchorIndex, signal) {
    const { accountId } = this.view;
    const anchor = this.at(anchorIndex ?? -1)?.id;
    const range = anchor ? { anchor, anchorOffset: position - (anchorIndex ?? 0) } : { position };
    const properties = anchor || this.at(position) ? MUTABLE : PROPERTIES;
    /** @type {import("./jmap.js").Call[]} */
    const calls = [
      ["Email/query", { ...this.query, ...range, limit, calculateTotal: this.isCounted }],
      ["Email/get", { accountId, "#ids": ref(0, "Email/query", "/ids"), properties }],
    ];
    const [found, got] = await request(calls, { signal }).catch((error) => {
      if (error.type === "anchorNotFound") return [];
      throw error;
    });
    if (!found) return this.load(position, limit, undefined, signal);
    /** @type {string[]} */
    const ids = found.ids;
    const known = new Map(this.items.map((item) => [item.id, item]));
    const missing = properties === MUTABLE ? ids.filter((id) => !known.has(id)) : [];
    for (const email of [...got.list, ...(await getAll("Email", accountId, missing, PROPERTIES, { signal }))]) {
      known.set(email.id, { ...known.get(email.id), ...email });
    }
    this.items = ids.flatMap((id) => known.get(id) ?? []).filter((item) => item.threadId);
    this.position = ids.length ? found.position : position;
    const end = this.position + this.items.length;
    this.isCounted ||= ids.length < limit;
    this.total = ids.length && ids.length < limit ? end : (found.total ?? Math.max(end, this.total));
    this.isLoaded = true;
  }

  /**
   * Adds the threads or snippets, and the total.
   * @param {AbortSignal} signal
   * @param {() => void} onProgress
   */
  async complete(signal, onProgress) {
    await (this.isThreaded ? this.#loadThreads(signal) : this.#loadSnippets(signal));
    onProgress();
    if (this.isCounted) return;
    this.total = (await call("Email/query", { ...this.query, limit: 1, calculateTotal: true }, { signal })).total;
    this.isCounted = true;
    onProgress();
  }

  /**
   * @param {number} first
   * @param {number} last
   */
  async keysBetween(first, last) {
    const emails = this.at(first) && this.at(last)
      ? this.items.slice(first - this.position, last - this.position + 1)
      : await getAll("Email", this.view.accountId, await queryAll(this.query, first, last - first + 1), ["threadId"]);
    return emails.map((email) => this.keyOf(email));
  }

  /**
   * @param {string[]} keys
   * @param {boolean} isInverted Whether all rows but these are meant.
   * @returns {Promise<import("./actions.js").Target>}
   */
  async target(keys, isInverted) {
    const { accountId, mailboxId } = this.view;
    const threads = this.isThreaded && (await getAll("Thread", accountId, keys, ["emailIds"]));
    const named = new Set(threads ? threads.flatMap((thread) => thread.emailIds) : keys);
    if (!isInverted) return { accountId, mailboxId, emailIds: [...named] };
    const [then, now] = await Promise.all([this.snapshot, this.allIds()]);
    return { accountId, mailboxId, emailIds: [...now].filter((id) => then.has(id) && !named.has(id)) };
  }

  async allIds() {
    return new Set(await queryAll({ ...this.query, collapseThreads: false }));
  }

  /** @param {AbortSignal} signal */
  async #loadThreads(signal) {
    const { accountId } = this.view;
    const list = await getAll("Thread", accountId, this.items.map((it) => it.threadId), ["emailIds"], { signal });
    /** @type {Map<string, string[]>} */
    const threads = new Map(list.map(({ id, emailIds }) => [id, emailIds.slice(-MEMBERS_MAX)]));
    const ids = [...threads.values()].filter(({ length }) => length > 1).flat();
    const emails = await getAll("Email", accountId, ids, [...MUTABLE, "from"], { signal });
    const members = new Map(emails.map((email) => [email.id, email]));
    for (const item of this.items) item.thread = threads.get(item.threadId)?.flatMap((id) => members.get(id) ?? []);
  }

  /** @param {AbortSignal} signal */
  async #loadSnippets(signal) {
    const { accountId, filter } = this.query;
    const emailIds = this.items.filter((item) => !item.snippet).map(({ id }) => id);
    if (!emailIds.length) return;
    const { list } = await call("SearchSnippet/get", { accountId, filter, emailIds }, { signal });
    for (const item of this.items) item.snippet ??= list.find((/** @type {any} */ it) => it.emailId === item.id);
  }
}
