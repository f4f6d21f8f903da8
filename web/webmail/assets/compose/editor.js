// The editor of a body or a signature: plain text, or HTML with a toolbar.

import { h, tool } from "../dom.js";
import { t } from "../i18n.js";
import { prompt } from "../overlays.js";
import { escapeHtml, htmlToText, textToHtml, treeToText } from "./convert.js";
import { Frame } from "./frame.js";
import { SIGNATURE_CLASS } from "./identities.js";
import { sanitize } from "./server.js";

/** @typedef {{text: string, html: string}} Signature */

const INLINE_TYPE = /^image\/(png|jpeg|gif|webp)$/;
const PASTE_TIMEOUT_MS = 15_000;

export class Editor {
  /** Settles when everything that was pasted is in the text. */
  pasting = Promise.resolve();
  /** @type {Map<string, HTMLElement>} */
  #toggles = new Map();
  #isHtml = false;
  #isDraggingOwnContent = false;
  #textarea;
  #toolbar;

  /**
   * @param {string} label
   * @param {() => void} onChange
   * @param {(files: File[]) => void} [onFiles] Takes dropped files, and pasted ones that cannot go into the text.
   */
  constructor(label, onChange, onFiles) {
    this.onChange = onChange;
    this.onFiles = onFiles;
    this.frame = new Frame(label);
    this.#textarea = h("textarea", { name: "body", "aria-label": label, dir: "auto", hidden: true });
    this.#textarea.addEventListener("input", onChange);
    this.#textarea.addEventListener("paste", ({ clipboardData }) => {
      if (clipboardData && !clipboardData.getData("text/plain")) onFiles?.([...clipboardData.files]);
    });
    this.#toolbar = this.#makeToolbar();
    this.element = h("div", { class: "compose-editor" }, this.#textarea, this.frame.element, this.#toolbar);
  }

  /**
   * Call it once the element is in the page.
   * @param {{text: string, html: string | null}} body The HTML is sanitised.
   */
  async start(body) {
    if (!(await this.frame.loaded)) throw new Error(t("mail_error.network"));
    const page = this.frame.document;
    page.addEventListener("input", this.onChange);
    page.addEventListener("selectionchange", () => this.#showState());
    page.addEventListener("keydown", (event) => this.#keyPressed(event));
    page.addEventListener("paste", (event) => this.#insert(event, event.clipboardData));
    page.addEventListener("dragstart", () => (this.#isDraggingOwnContent = true));
    page.addEventListener("dragend", () => (this.#isDraggingOwnContent = false));
    page.addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
    page.addEventListener("drop", (event) => {
      if (!this.#isDraggingOwnContent) this.#insert(event, event.dataTransfer);
      this.#isDraggingOwnContent = false;
    });
    this.value = body;
  }

  /** @returns {{text: string, html: string | null}} */
  get value() {
    if (!this.#isHtml) return { text: this.#textarea.value, html: null };
    return { text: treeToText(this.frame.document.body), html: this.frame.html };
  }

  set value({ text, html }) {
    this.#isHtml = this.#textarea.hidden = html !== null;
    this.frame.element.hidden = this.#toolbar.hidden = html === null;
    this.frame.html = html ?? "";
    this.#textarea.value = text;
    this.#textarea.setSelectionRange(0, 0);
    this.#textarea.scrollTop = 0;
  }

  /** Whether plain text would lose something. */
  get hasFormatting() {
    return Boolean(this.frame.document.body.querySelector(":not(div, br, p, blockquote)"));
  }

  focus() {
    (this.#isHtml ? this.frame.document.body : this.#textarea).focus();
  }

  /** @param {Signature} signature */
  switchFormat(signature) {
    const { text } = this.value;
    const [before, ...rest] = signature.text ? text.split(signature.text) : [text];
    const after = rest.length ? signature.html + textToHtml(rest.join(signature.text).replace(/^\n/, "")) : "";
    this.value = { text, html: this.#isHtml ? null : textToHtml(before) + after };
    this.focus();
  }

  /**
   * A signature that the user has typed in or deleted stays so.
   * @param {Signature} old
   * @param {Signature} next
   * @param {string} [attribution] The line before which a first signature goes.
   */
  replaceSignature(old, next, attribution) {
    if (!this.#isHtml) {
      const text = this.#textarea.value;
      const quote = attribution ? text.indexOf(`\n\n${attribution}`) : -1;
      const own = quote < 0 ? text : text.slice(0, quote);
      const start = own.lastIndexOf(old.text);
      if (start >= 0) this.#textarea.setRangeText(next.text, start, start + old.text.length);
      return;
    }
    const { body } = this.frame.document;
    const blocks = [...body.children];
    const quote = blocks.find(({ textContent }) => textContent === attribution);
    const present = blocks.slice(0, quote && blocks.indexOf(quote)).find((it) => it.matches(`.${SIGNATURE_CLASS}`));
    const { content } = this.frame.parse(this.frame.forDisplay(next.html));
    if (!old.html) body.insertBefore(content, quote ?? null);
    else if (present && treeToText(present).trim() === htmlToText(old.html).trim()) present.replaceWith(content);
  }

  #makeToolbar() {
    const toggles = [
      ["bold", t("compose.bold"), "bold"],
      ["italic", t("compose.italic"), "italic"],
      ["underline", t("compose.underline"), "underline"],
      ["bullets", t("compose.bullets"), "insertUnorderedList"],
      ["numbers", t("compose.numbers"), "insertOrderedList"],
    ];
    for (const [name, label, command] of toggles) {
      this.#toggles.set(command, tool(name, label, () => this.#run(command)));
    }
    const picker = h("input", { type: "file", accept: "image/png,image/jpeg,image/gif,image/webp", hidden: true });
    picker.addEventListener("change", () => {
      this.#insertFiles([...(picker.files ?? [])]);
      picker.value = "";
    });
    const toolbar = h(
      "div",
      { class: "compose-toolbar", role: "group", "aria-label": t("compose.formatting") },
      ...this.#toggles.values(),
      tool("quote", t("compose.quote"), () => this.#run(this.#quote() ? "outdent" : "formatBlock", "blockquote")),
      tool("link", t("compose.link"), () => this.#link()),
      tool("image", t("compose.image"), () => picker.click()),
      tool("clear", t("compose.clear"), () => ["removeFormat", "unlink"].forEach((it) => this.#run(it))),
      picker,
    );
    toolbar.addEventListener("mousedown", (event) => event.preventDefault());
    return toolbar;
  }

  /**
   * `execCommand` is the only way to edit that keeps the browser's undo history.
   * @param {string} command
   * @param {string} [value]
   */
  #run(command, value) {
    this.focus();
    const isDone = this.frame.document.execCommand(command, false, value);
    this.#showState();
    return isDone;
  }

  #showState() {
    for (const [command, button] of this.#toggles) {
      button.ariaPressed = String(this.frame.document?.queryCommandState(command));
    }
  }

  /** The quote that holds the caret. */
  #quote() {
    const node = this.frame.document.getSelection()?.anchorNode ?? null;
    return [...this.frame.document.querySelectorAll("blockquote")].find((quote) => quote.contains(node));
  }

  async #link() {
    const text = (await prompt(t("compose.link"), t("compose.link_address")))?.trim();
    if (!text) return this.focus();
    const scheme = /^[^/]+@/.test(text) ? "mailto:" : "https://";
    const url = /^(https?|mailto|tel):/i.test(text) ? text : scheme + text;
    if (this.frame.document.getSelection()?.type === "Range") this.#run("createLink", url);
    else this.#run("insertHTML", `<a href="${escapeHtml(url)}">${escapeHtml(text)}</a>`);
  }

  /** @param {KeyboardEvent} event */
  #keyPressed(event) {
    if (event.isComposing) return;
    const isCommand = event.ctrlKey || event.metaKey;
    if (isCommand && event.key === "k") {
      event.preventDefault();
      this.#link();
    } else if (event.key === "Escape" || (isCommand && ["Enter", "s"].includes(event.key))) {
      // Events do not leave a frame by themselves.
      event.preventDefault();
      this.element.dispatchEvent(new KeyboardEvent("keydown", event));
    } else if (event.key === "Enter" && !event.shiftKey && this.#quote()?.getAttribute("type") === "cite") {
      if (this.#run("insertNewlineInQuotedContent")) event.preventDefault();
    }
  }

  /**
   * @param {Event} event A paste or a drop.
   * @param {DataTransfer | null} data
   */
  #insert(event, data) {
    if (!data) return;
    event.preventDefault();
    const [html, text, files] = [data.getData("text/html"), data.getData("text/plain"), [...data.files]];
    if (event.type === "drop" && files.length && this.onFiles) return this.onFiles(files);
    this.pasting = this.pasting.then(async () => {
      // Office programs offer a picture of the copied text too.
      if (files.length && !(html && text.trim())) return this.#insertFiles(files);
      const timeout = AbortSignal.timeout(PASTE_TIMEOUT_MS);
      const clean = html && (await sanitize(this.frame.fromClipboard(html), timeout).catch(() => ""));
      if (clean) this.#run("insertHTML", this.frame.forDisplay(clean));
      // `insertText` lays the page out once for each line.
      else if (text.includes("\n")) this.#run("insertHTML", textToHtml(text));
      else this.#run("insertText", text);
    });
  }

  /** @param {File[]} files */
  async #insertFiles(files) {
    for (const file of files) {
      const url = INLINE_TYPE.test(file.type) && (await dataUrl(file));
      if (url) this.#run("insertHTML", `<img src="${url}" alt="${escapeHtml(file.name)}" style="max-width:100%">`);
      else this.onFiles?.([file]);
    }
  }
}

/**
 * @param {File} file
 * @returns {Promise<unknown>} Null if the file cannot be read.
 */
function dataUrl(file) {
  const reader = new FileReader();
  reader.readAsDataURL(file);
  return new Promise((resolve) => reader.addEventListener("loadend", () => resolve(reader.result)));
}
