// A message's body parts, followed by its attachments.

import { h } from "../dom.js";
import { t } from "../i18n.js";
import { compose } from "../lazy.js";
import { attachmentList } from "./attachments.js";
import { blobUrl, decode, readBlob } from "./email.js";
import { htmlFrame } from "./frame.js";
import { previewKind } from "./preview.js";
import { plainText } from "./text.js";
import { button, fill, notice } from "./widgets.js";

/** @import {Email, Part} from "./email.js" */

/** Further parts are listed as attachments. */
const PARTS_MAX = 40;

/**
 * @param {string} accountId
 * @param {Email} email
 * @returns {HTMLElement[]}
 */
export function messageBody(accountId, email) {
  const isText = (/** @type {Part} */ part) => ["text/plain", "text/html"].includes(part.type);
  const shown = email.htmlBody.filter((part) => isText(part) || previewKind(part) === "image").slice(0, PARTS_MAX);
  const others = [...email.htmlBody.filter((part) => !isText(part) || !shown.includes(part)), ...email.attachments];
  const html = shown.map((part) => (part.type === "text/html" ? email.bodyValues[part.partId]?.value : "")).join();
  const isEmbedded = (/** @type {Part} */ { cid, type, disposition }) =>
    cid && type.startsWith("image/") && disposition !== "attachment" && html.includes(`cid:${cid}`);
  const files = new Map(others.filter((part) => !isEmbedded(part)).map((part) => [part.partId, part]));

  const parts = shown.filter((part) => !isEmbedded(part)).map((part) => {
    if (part.type === "text/html") return htmlPart(accountId, part);
    if (part.type === "text/plain") return textPart(accountId, part, email.bodyValues[part.partId]);
    return h("img", { src: blobUrl(accountId, part.blobId), alt: t("reader.image") });
  });
  const body = h("div", { class: "message-body", onclick: composeForLink }, ...parts);
  return files.size ? [body, attachmentList(accountId, [...files.values()])] : [body];
}

/**
 * @param {string} accountId
 * @param {Part} part
 * @param {{value: string, isTruncated: boolean}} text
 */
function textPart(accountId, part, { value, isTruncated }) {
  const type = part["header:Content-Type"] ?? "";
  const element = h("div", {}, plainText(value, type));
  const url = blobUrl(accountId, part.blobId);
  const whole = async () => [plainText(await decode(await readBlob(url), part.charset), type)];
  if (isTruncated) element.prepend(notice("neutral", t("reader.cut"), button("show_all", () => fill(element, whole))));
  return element;
}

/**
 * @param {string} accountId
 * @param {Part} part
 */
function htmlPart(accountId, part) {
  const element = h("div", { class: "html-part", tabindex: "-1" });
  const load = (/** @type {"local" | "remote"} */ images) => {
    const url = `/jmap/html/${accountId}/${part.blobId}?images=${images}`;
    const retry = button("retry", () => load(images));
    const frame = htmlFrame(url, t("reader.content"), (inner) => {
      if (!inner) return element.replaceChildren(notice("bad", t("reader.not_loaded"), retry));
      inner.addEventListener("click", composeForLink);
      const flags = inner.documentElement.dataset;
      if ("simplified" in flags) element.prepend(notice("neutral", t("reader.simplified")));
      if ("blockedImages" in flags) {
        element.prepend(notice("neutral", t("reader.blocked"), button("show_images", () => load("remote"))));
      }
    });
    if (element.contains(document.activeElement)) element.focus({ preventScroll: true });
    // A new frame, since a new address would add to the browser's history.
    element.replaceChildren(h("div", {}, frame));
  };
  load("local");
  return element;
}

/** @param {Event} event */
async function composeForLink(event) {
  const href = /** @type {Element} */ (event.target).closest("[href^='mailto:' i]")?.getAttribute("href");
  if (!href) return;
  event.preventDefault();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  await compose({ mode: "new", mailto: href });
}
