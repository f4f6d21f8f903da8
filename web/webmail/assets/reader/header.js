// A message's addresses, date and sender authentication.

import { h } from "../dom.js";
import { formatDateTime, formatSize, t } from "../i18n.js";
import { ADDRESS_FIELDS, AUTHENTICATION } from "./email.js";
import { notice } from "./widgets.js";

/** @import {Address, Email} from "./email.js" */

/**
 * Removes the controls that could make a name or an address read as another.
 * @param {string} text
 */
export const withoutBidi = (text) => text.replace(/\p{Bidi_Control}/gu, "");

/** @param {Address} address */
export const displayName = ({ name, email }) => withoutBidi(name ?? "").trim() || withoutBidi(email);

/**
 * The fields as labels and texts.
 * @param {Email} email
 */
export function fields(email) {
  const write = (/** @type {Address} */ it) => withoutBidi(it.name ? `${it.name} <${it.email}>` : it.email);
  return [
    ...ADDRESS_FIELDS.map((name) => [t(`reader.${name.toLowerCase()}`), email[name]?.map(write).join(", ") ?? ""]),
    [t("reader.date"), email.sentAt ? formatDateTime(email.sentAt) : ""],
    [t("reader.subject"), email.subject ?? ""],
  ].filter(([, text]) => text);
}

/** @param {Email} email */
export function fieldList(email) {
  const rows = [...fields(email), [t("reader.size"), formatSize(email.size)]];
  const checks = email[AUTHENTICATION];
  if (checks) rows.push([t("reader.checks"), `SPF ${checks.spf}, DKIM ${checks.dkim}, DMARC ${checks.dmarc}`]);
  return h("dl", { class: "facts" }, ...rows.flatMap(([label, text]) => [h("dt", {}, label), h("dd", {}, text)]));
}

/**
 * The recipients in one line, which opens to all fields.
 * @param {Email} email
 */
export function details(email) {
  const names = [email.to, email.cc, email.bcc].flatMap((list) => list ?? []).slice(0, 20).map(displayName).join(", ");
  const summary = h("summary", {}, names ? `${t("reader.to")}: ${names}` : t("reader.details"));
  return h("details", { class: "message-details" }, summary, fieldList(email));
}

/** @param {Email} email */
export function senderWarning(email) {
  return email[AUTHENTICATION]?.verdict === "fail" ? [notice("bad forged", t("reader.forged"))] : [];
}
