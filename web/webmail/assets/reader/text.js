// Shows plain text: format=flowed, links, and quotes by their depth.

import { h } from "../dom.js";
import { t } from "../i18n.js";

/** @typedef {{depth: number, text: string}} Line */

const QUOTE_DEPTH_MAX = 12;
/** A longer text, such as a log, is shown as it is. */
const FORMATTED_LENGTH_MAX = 500_000;
const FOLDED_LINES_MIN = 4;
const WEB_ADDRESS = /\b(?:https?:\/\/|mailto:|www\.)[^\s<>"«»“”，。\p{C}]{1,4000}/u;
const MAIL_ADDRESS = /(?<![\w.+'-])\w[\w.+'-]{0,63}@[\w-]{1,63}(?:\.[\w-]{1,63}){1,9}/u;
const LINK = new RegExp(`${WEB_ADDRESS.source}|${MAIL_ADDRESS.source}`, "giu");

/**
 * @param {string} text
 * @param {string} contentType The part's Content-Type field.
 */
export function plainText(text, contentType) {
  const root = h("div", { class: "plain-text" });
  if (text.length > FORMATTED_LENGTH_MAX) {
    root.append(text);
    return root;
  }
  const lines = split(text.trimEnd(), contentType);
  // Quotes between answers are needed to follow them. Only the last one, before the end or the signature, is folded.
  const signature = lines.findIndex((line) => line.depth === 0 && line.text === "-- ");
  const end = lines.map((line) => line.depth > 0).lastIndexOf(true) + 1;
  const start = lines.slice(0, end).map((line) => line.depth).lastIndexOf(0) + 1;
  const isLast = lines.slice(end, signature >= end ? signature : undefined).every((line) => !line.text.trim());
  if (isLast && start > 0 && end - start >= FOLDED_LINES_MIN) {
    const folded = h("details", {}, h("summary", {}, t("reader.quoted")), nest(lines.slice(start, end)));
    root.append(nest(lines.slice(0, start)), folded, nest(lines.slice(end)));
  } else {
    root.append(nest(lines));
  }
  return root;
}

/**
 * The lines without their quote marks. Flowed ones are joined (RFC 3676 4.1).
 * @param {string} text
 * @param {string} contentType
 */
function split(text, contentType) {
  const isFlowed = /;\s*format\s*=\s*"?flowed/i.test(contentType);
  const deletesSpace = /;\s*delsp\s*=\s*"?yes/i.test(contentType);
  /** @type {Line[]} */
  const lines = [];
  /** @type {Line | undefined} */
  let unfinished;
  for (const raw of text.split(/\r?\n/)) {
    const marks = (isFlowed ? /^>* ?/ : /^(?:> ?)*/).exec(raw)?.[0] ?? "";
    const depth = Math.min(marks.replaceAll(" ", "").length, QUOTE_DEPTH_MAX);
    const content = raw.slice(marks.length);
    const flows = isFlowed && content.endsWith(" ") && content !== "-- ";
    /** @type {Line} */
    const line = unfinished?.depth === depth && content !== "-- " ? unfinished : { depth, text: "" };
    if (line !== unfinished) lines.push(line);
    line.text += flows && deletesSpace ? content.slice(0, -1) : content;
    unfinished = flows ? line : undefined;
  }
  return lines;
}

/** @param {Line[]} lines */
function nest(lines) {
  /** @type {HTMLElement[]} */
  const open = [h("div", {})];
  for (const { depth, text } of lines) {
    while (open.length <= depth) open.push(open[open.length - 1].appendChild(h("blockquote", {})));
    open.length = depth + 1;
    appendWithLinks(open[depth], `${text}\n`);
  }
  open[0].normalize();
  return open[0];
}

/**
 * @param {HTMLElement} parent
 * @param {string} text
 */
function appendWithLinks(parent, text) {
  let done = 0;
  for (const match of text.matchAll(LINK)) {
    const label = withoutPunctuation(match[0]);
    const scheme = /^(https?|mailto):/i.test(label) ? "" : /^www\./i.test(label) ? "https://" : "mailto:";
    const link = h("a", { href: scheme + label, target: "_blank", rel: "noopener noreferrer" }, label);
    parent.append(text.slice(done, match.index), link);
    done = match.index + label.length;
  }
  parent.append(text.slice(done));
}

/**
 * Removes what belongs to the sentence around an address.
 * @param {string} address
 */
function withoutPunctuation(address) {
  const punctuation = `.,;:!?'*${address.includes("(") ? "" : ")"}${address.includes("[") ? "" : "]"}`;
  let end = address.length;
  while (punctuation.includes(address[end - 1])) end -= 1;
  return address.slice(0, end);
}
