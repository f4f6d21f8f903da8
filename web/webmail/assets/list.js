// The scrolling list, its cursor and its selection. Only the rows near the screen exist. Drawing fires "list".

import { h, redraw } from "./dom.js";
import { t } from "./i18n.js";
import { emit } from "./jmap.js";
import { accounts, findMailbox } from "./mailboxes.js";
import { pending } from "./pending.js";
import { preferences } from "./preferences.js";
import { Results } from "./results.js";
import { currentMailbox, place, route } from "./route.js";
import { fillRow } from "./row.js";

/** Browsers limit an element's height. In a longer list, a pixel of scrolling moves the rows further. */
const HEIGHT_MAX = 8_000_000;
const REM = parseFloat(getComputedStyle(document.documentElement).fontSize);
const DRAWN_MARGIN = 6;
const LOADED_MARGIN = 30;

class List {
  #canvas = h("div", { class: "rows" });
  element = h("div", { id: "list", role: "listbox", tabindex: 0, "aria-multiselectable": "true" }, this.#canvas);
  results = new Results({ accountId: "", isThreaded: true });
  /** The emails in the reading pane, whose row may not be loaded. @type {import("./pending.js").Email[]} */
  opened = [];
  /** The keys of the selected rows, or with `isInverted` of all others. @type {Set<string>} */
  selection = new Set();
  isInverted = false;
  cursor = -1;
  /** @type {Error & {type?: string} | undefined} */
  error;
  /** @type {Map<string | number, HTMLElement>} */
  #rows = new Map();
  /** An estimate until the style sheet is asked. */
  #rowHeight = REM * (preferences.layout === "right" && preferences.density === "comfortable" ? 4 : 2.5);
  #stop = new AbortController();
  #stopDetails = new AbortController();
  /** @type {Promise<void> | undefined} */
  #loading;
  #isStale = false;
  /** The open row that the cursor has gone to. @type {string | undefined} */
  #followedKey;
  /** What the last request was for. */
  #asked = "";
  /** @type {Set<() => void>} */
  #waiting = new Set();

  constructor() {
    this.element.ariaLabel = t("mail.messages");
    this.element.addEventListener("scroll", () => {
      this.draw(false);
      this.load();
    });
    new ResizeObserver(() => requestAnimationFrame(() => this.update())).observe(this.element);
  }

  get selectedCount() {
    return this.isInverted ? Math.max(0, this.results.total - this.selection.size) : this.selection.size;
  }

  /** The key of the row that the reading pane shows. */
  get openKey() {
    const { thread, email } = route();
    return this.results.isThreaded ? thread : email;
  }

  /** Every email that the page knows the state of, with the pending changes. */
  get emails() {
    const opened = this.opened.map((email) => pending.apply(this.results.view.accountId, email));
    const all = [...opened, ...this.results.items.flatMap((item) => [...(item.thread ?? []), item])];
    return [...new Map(all.map((email) => [email.id, email])).values()];
  }

  /** Whether the row under the cursor and the next one are loaded. */
  get isReady() {
    const { results, cursor } = this;
    return results.isLoaded && [cursor, cursor + 1].every((at) => at < 0 || at >= results.total || results.at(at));
  }

  /**
   * Resolves when a condition holds, or when the list has failed or given way to another.
   * @param {() => unknown} condition
   * @returns {Promise<void>}
   */
  until(condition) {
    const { results } = this;
    return new Promise((resolve) => {
      const check = () => {
        if (!condition() && !this.error && results === this.results) return;
        this.#waiting.delete(check);
        resolve();
      };
      this.#waiting.add(check);
      check();
    });
  }

  /** Shows what the route and the preferences ask for. */
  show() {
    const view = wantedView();
    if (!view) return;
    if (JSON.stringify(view) !== this.results.scope.name) {
      this.#stop.abort();
      this.#stop = new AbortController();
      this.#loading = undefined;
      this.results = new Results(view);
      this.cursor = -1;
      this.refresh();
      this.selectAll(false);
    }
    if (this.openKey !== this.#followedKey) this.cursor = this.results.indexOf(this.openKey) ?? this.cursor;
    this.#followedKey = this.openKey;
    this.draw();
  }

  /** Follows a change of the pending changes or of the layout. */
  update() {
    this.#showResults();
    this.load();
  }

  refresh() {
    this.#isStale = true;
    this.error = undefined;
    return this.load();
  }

  /** @param {string} key */
  isSelected(key) {
    return this.selection.has(key) !== this.isInverted;
  }

  /**
   * @param {string[]} keys
   * @param {boolean} isSelected
   */
  select(keys, isSelected) {
    for (const key of keys) this.selection[isSelected === this.isInverted ? "delete" : "add"](key);
    if (!this.isInverted) this.results.pin(this.selection);
    else if (isSelected) {
      const { results } = this;
      const items = results.items.filter((it) => keys.includes(results.keyOf(it)));
      results.snapshot.then((ids) => items.flatMap((it) => results.members(it)).forEach(({ id }) => ids.add(id)));
    }
    this.draw(false);
  }

  /** @param {boolean} isSelected */
  selectAll(isSelected) {
    this.selection.clear();
    this.results.pin(this.selection);
    this.isInverted = isSelected;
    if (isSelected) this.results.snapshot = this.results.allIds();
    this.draw(false);
  }

  async #deselectArrivals() {
    const { results } = this;
    const { snapshot } = results;
    const ids = await snapshot;
    if (!this.isInverted || snapshot !== this.results.snapshot) return;
    this.select(results.items.filter(({ id }) => !ids.has(id)).map((it) => results.keyOf(it)), false);
  }

  /**
   * Puts the cursor on a row, scrolls to it and returns it.
   * @param {number} index
   */
  async moveTo(index) {
    const { results } = this;
    if (!results.total) return;
    this.cursor = Math.max(0, Math.min(index, results.total - 1));
    const top = this.cursor * this.#rowHeight;
    this.#offset = Math.min(top, Math.max(this.#offset, top + this.#rowHeight - this.element.clientHeight));
    this.draw(false);
    this.load();
    await this.until(() => results.at(this.cursor) || !results.total);
    return results === this.results ? results.at(this.cursor) : undefined;
  }

  get rowHeight() {
    return this.#rowHeight;
  }

  get pageSize() {
    return Math.ceil(innerHeight / this.#rowHeight);
  }

  /** @param {boolean} hasChanged Whether the content of rows may differ. */
  draw(hasChanged = true) {
    const { results, openKey } = this;
    this.#resize();
    const [first, end] = this.#range(DRAWN_MARGIN);
    const shift = this.element.scrollTop - this.#offset;
    const rows = new Map();
    for (let index = first; index < Math.min(end, results.total); index++) {
      const item = results.at(index);
      const key = item ? results.keyOf(item) : index;
      let row = this.#rows.get(key);
      row ??= h("div", { class: "row", role: "option", id: `row-${key}`, draggable: "true" });
      if (!item) row.ariaLabel = t("reader.loading");
      else if (hasChanged || !row.isConnected) redraw(row, ...fillRow(row, results, item));
      row.ariaPosInSet = `${index + 1}`;
      row.ariaSetSize = `${results.isCounted ? results.total : -1}`;
      row.ariaSelected = `${this.isSelected(`${key}`)}`;
      row.ariaCurrent = key === openKey ? "true" : null;
      row.classList.toggle("cursor", index === this.cursor);
      row.style.top = `${index * this.#rowHeight + shift}px`;
      rows.set(key, row);
    }
    this.#place(rows);
    this.element.ariaBusy = `${!results.isLoaded && !this.error}`;
    emit("list");
    for (const check of this.#waiting) check();
  }

  /**
   * Keeps the document in the order of the list, and leaves alone the rows that stay.
   * @param {Map<string | number, HTMLElement>} rows
   */
  #place(rows) {
    for (const [key, row] of this.#rows) if (!rows.has(key)) row.remove();
    this.#rows = rows;
    for (const [at, row] of [...rows.values()].entries()) {
      const present = this.#canvas.children.item(at);
      if (present !== row) this.#canvas.insertBefore(row, present);
    }
    const active = this.#canvas.querySelector(".cursor");
    if (active) this.element.setAttribute("aria-activedescendant", active.id);
    else this.element.removeAttribute("aria-activedescendant");
  }

  #resize() {
    this.#canvas.style.height = `${Math.min(HEIGHT_MAX, this.results.total * this.#rowHeight)}px`;
  }

  get #scale() {
    const height = this.results.total * this.#rowHeight;
    return height > HEIGHT_MAX ? (height - this.element.clientHeight) / (HEIGHT_MAX - this.element.clientHeight) : 1;
  }

  /** The height of the rows above the screen. */
  get #offset() {
    return this.results.total ? this.element.scrollTop * this.#scale : 0;
  }

  set #offset(pixels) {
    this.element.scrollTop = pixels / this.#scale;
  }

  /** @param {number} margin */
  #range(margin) {
    const first = Math.floor(this.#offset / this.#rowHeight);
    return [Math.max(0, first - margin), first + this.pageSize + margin];
  }

  get #needsRows() {
    const { results } = this;
    const [first, near] = this.#range(DRAWN_MARGIN);
    const end = results.isCounted ? Math.min(near, results.total) : near;
    const hasGap = results.isLoaded && first < end && !(results.at(first) && results.at(end - 1));
    // Rows that are on their way out can leave a gap that the same request would not fill.
    const isFutile = results.hiddenCount > 0 && this.#asked === this.#wanted;
    // A page that opens in the calendar has no list yet.
    return Boolean(results.view.accountId) && !this.error && (this.#isStale || (hasGap && !isFutile));
  }

  get #wanted() {
    return `${this.#range(0)},${this.results.hiddenCount}`;
  }

  /** One request at a time, so that fast scrolling and floods of mail queue nothing. */
  load() {
    if (this.#needsRows) this.#loading ??= this.#catchUp(this.#stop.signal);
    return this.#loading;
  }

  /** @param {AbortSignal} signal */
  async #catchUp(signal) {
    const fail = (/** @type {Error & {type?: string}} */ error) => {
      if (signal.aborted || error.name === "AbortError") return;
      if (error.type === "accountNotFound") this.results = new Results(this.results.view);
      this.error = error;
      this.draw();
    };
    this.#stopDetails.abort();
    while (!signal.aborted && this.#needsRows) await this.#loadRange(signal).catch(fail);
    if (signal.aborted) return;
    this.#loading = undefined;
    this.#stopDetails = new AbortController();
    if (!this.error) this.results.complete(this.#stopDetails.signal, () => this.update()).catch(fail);
  }

  /** @param {AbortSignal} signal */
  async #loadRange(signal) {
    const { results } = this;
    const [first, end] = this.#range(results.isLoaded ? LOADED_MARGIN : DRAWN_MARGIN);
    const [top] = this.#range(0);
    const wasStale = this.#isStale;
    this.#isStale = false;
    this.#asked = this.#wanted;
    await results.load(first, end - first, top || undefined, signal);
    signal.throwIfAborted();
    this.#showResults();
    if (results.items.length === results.total && !results.hiddenCount) {
      this.select([...this.selection].filter((key) => results.indexOf(key) === undefined), this.isInverted);
    } else if (wasStale && !this.isInverted) {
      const departed = await results.departed([...this.selection]);
      signal.throwIfAborted();
      if (departed.length && !this.isInverted) this.select(departed, false);
    }
    if (this.isInverted) this.#deselectArrivals();
  }

  /** Unless the list is at its start, what is on the screen stays there. The cursor keeps to its row, or the next. */
  #showResults() {
    const { results, cursor } = this;
    const { items, position } = results;
    const scrolled = this.#offset / this.#rowHeight;
    results.update();
    const indexes = new Map(results.items.map((item, at) => [results.keyOf(item), results.position + at]));
    const follow = (/** @type {number} */ index) => {
      // A row above the loaded ones has not left the list, so no other takes its place.
      const end = index < results.position ? index - position + 1 : undefined;
      const later = index < position ? [] : items.slice(index - position, end);
      return later.map((item) => indexes.get(results.keyOf(item))).find((found) => found !== undefined);
    };
    const top = Math.floor(scrolled);
    const moved = scrolled ? (follow(top) ?? top) - top : 0;
    const rem = this.element.clientWidth && parseFloat(getComputedStyle(this.element).getPropertyValue("--row"));
    const height = rem * REM || this.#rowHeight;
    const hasMoved = moved || height !== this.#rowHeight;
    this.#rowHeight = height;
    this.#resize();
    if (hasMoved) this.#offset = (scrolled + moved) * height;
    this.cursor = (cursor < 0 ? results.indexOf(this.openKey) : follow(cursor)) ?? Math.min(cursor, results.total - 1);
    this.draw();
  }
}

/** @returns {import("./results.js").View | undefined} */
function wantedView() {
  const { accountId, mailboxId } = place();
  const { q, filter, label } = route();
  if (label ? !accounts.has(accountId) : !q && !mailboxId) return;
  const excludedIds = label ? ["junk", "trash"].flatMap((role) => findMailbox(role, accountId)?.id ?? []) : undefined;
  // A search lists single messages. So does Drafts, where a row opens only one.
  const isThreaded = preferences.conversations && !q && currentMailbox()?.role !== "drafts";
  return { accountId, mailboxId, q, filter, label, excludedIds, isThreaded, sort: wantedSort() };
}

function wantedSort() {
  const { property, isAscending } = preferences.sort;
  const { isOutgoing, role } = currentMailbox() ?? {};
  if (property === "from") return { property: isOutgoing ? "to" : "from", isAscending };
  if (property === "subject" || property === "size") return { property, isAscending };
  // Mail that returns from snooze counts as new, and what waits is listed by when it is due.
  return { property: "snoozedUntil", isAscending: isAscending || role === "snoozed" || role === "scheduled" };
}

export const list = new List();
