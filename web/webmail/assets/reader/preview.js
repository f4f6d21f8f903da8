// The dialog that shows an attachment or a message's source.

import { h, icon } from "../dom.js";
import { t } from "../i18n.js";
import { messageBody } from "./body.js";
import { TEXT_BYTES_MAX, blobUrl, decode, parseEmail, readBlob } from "./email.js";
import { inspectName } from "./file-names.js";
import { fieldList } from "./header.js";
import { button, fill, notice } from "./widgets.js";

/** @import {Email, Part} from "./email.js" */

/** By type or by name, since many programs send every file as application/octet-stream. */
const KINDS = /** @type {const} */ ([
  ["image", /^image\/(png|p?jpe?g|gif|webp|avif|bmp)$/, /\.(png|jpe?g|gif|webp|avif|bmp)$/i],
  ["pdf", /^application\/(x-)?pdf$/, /\.pdf$/i],
  ["message", /^message\/(rfc822|global)$/, /\.eml$/i],
  ["text", /^(text|message)\/|[/+](json|xml)$/, /\.(txt|log|csv|tsv|md|json|xml|ya?ml|diff|patch|ics|vcf)$/i],
]);

/** @param {Part} part */
export function previewKind(part) {
  return KINDS.find(([, type, name]) => type.test(part.type) || name.test(part.name ?? ""))?.[0];
}

/**
 * @param {string} accountId
 * @param {Part} part
 * @param {string} name
 */
export function showPreview(accountId, part, name) {
  const url = blobUrl(accountId, part.blobId, name);
  return showDialog(name, url, async (dialog) => {
    const kind = previewKind(part);
    if (kind === "text") return text(url, part.size, part.charset);
    if (kind === "image") return [image(url, name)];
    if (kind === "pdf") return [await pdf(url, name, dialog)];
    const email = await parseEmail(accountId, part.blobId);
    return [fieldList(email), ...messageBody(accountId, email)];
  });
}

/**
 * @param {string} accountId
 * @param {Email} email
 */
export function sourceUrl(accountId, email) {
  return blobUrl(accountId, email.blobId, `${inspectName(email.subject ?? "").name || "message"}.eml`);
}

/**
 * @param {string} accountId
 * @param {Email} email
 */
export function showSource(accountId, email) {
  const url = sourceUrl(accountId, email);
  return showDialog(t("reader.source"), url, () => text(url, email.size, null));
}

/**
 * @param {string} title
 * @param {string} url
 * @param {(dialog: HTMLDialogElement) => Promise<Node[]>} load
 */
function showDialog(title, url, load) {
  const content = h("div", { class: "viewer-content", tabindex: "0", autofocus: "" });
  const dialog = h("dialog", { class: "viewer", "aria-label": title });
  const save = h("a", { class: "button", href: url, download: "" }, icon("download"), t("reader.download"));
  const close = button("close", () => dialog.close());
  dialog.append(h("div", { class: "viewer-bar" }, h("h2", { dir: "ltr" }, title), save, close), content);
  dialog.addEventListener("close", () => dialog.remove());
  dialog.addEventListener("mousedown", (event) => event.target === dialog && dialog.close());
  // A key that a frame passed on does not close the dialog by itself.
  dialog.addEventListener("keydown", (event) => {
    event.stopPropagation();
    if (event.key === "Escape" && !event.isTrusted) dialog.close();
  });
  document.body.appendChild(dialog).showModal();
  return fill(content, () => load(dialog));
}

/**
 * @param {string} url
 * @param {number} size
 * @param {string | null} charset
 */
async function text(url, size, charset) {
  const content = h("pre", {}, await decode(await readBlob(url, TEXT_BYTES_MAX), charset));
  return size > TEXT_BYTES_MAX ? [notice("neutral", t("reader.cut")), content] : [content];
}

/**
 * @param {string} url
 * @param {string} name
 */
function image(url, name) {
  const element = h("img", { src: url, alt: name });
  element.addEventListener("error", () => element.replaceWith(notice("neutral", t("reader.no_preview"))));
  return element;
}

/**
 * @param {string} url
 * @param {string} name
 * @param {HTMLDialogElement} dialog
 */
async function pdf(url, name, dialog) {
  const bytes = navigator.pdfViewerEnabled ? await readBlob(url) : new Blob();
  const isPdf = (await bytes.slice(0, 1024).text()).includes("%PDF-");
  if (!isPdf || !dialog.open) return notice("neutral", t("reader.no_preview"));
  // Browsers show no PDF in a sandbox. This URL has our origin, so its type must never come from the sender.
  const source = URL.createObjectURL(new Blob([bytes], { type: "application/pdf" }));
  dialog.addEventListener("close", () => URL.revokeObjectURL(source));
  return h("iframe", { src: source, title: name });
}
