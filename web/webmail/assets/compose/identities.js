// The user's identities and signatures (RFC 8621 6), and the preferences that this browser keeps.

import { boot } from "../boot.js";
import { call } from "../jmap.js";
import { keyOf } from "./addresses.js";
import { htmlToText, textToHtml } from "./convert.js";
import { sanitize } from "./server.js";

/** @typedef {import("./addresses.js").Address} Address */

/**
 * @typedef {object} Identity
 * @property {string} id
 * @property {string} name
 * @property {string} email A local part of `*` stands for any.
 * @property {Address[] | null} replyTo
 * @property {Address[] | null} bcc
 * @property {string} textSignature
 * @property {string} htmlSignature
 * @property {boolean} mayDelete
 */

/** @typedef {{format: string, undoSeconds: number, identityId?: string}} Preferences */

export const SIGNATURE_CLASS = "everpost-signature";

/** @returns {Promise<Identity[]>} */
export async function loadIdentities() {
  return (await call("Identity/get", { ids: null })).list;
}

/** @param {Identity} identity */
export function isWildcard({ email }) {
  return email.startsWith("*@");
}

/**
 * The identity of the first address that has one, or else the default. A wildcard is never chosen, because it covers
 * the addresses of colleagues too.
 * @param {Identity[]} identities
 * @param {Address[]} addresses
 */
export function findSender(identities, addresses) {
  const ordered = [...identities.filter(({ id }) => id === preferences().identityId), ...identities];
  const matching = addresses.flatMap((address) => {
    const same = ordered.filter((identity) => keyOf(identity) === keyOf(address));
    return [...same.filter(({ name }) => name === address.name), ...same];
  });
  const identity = matching[0] ?? ordered[0];
  /** @type {Address} */
  const from = { name: identity.name, email: identity.email };
  return { identity, from };
}

/**
 * What follows the user's text, with the separator of RFC 3676 4.3.
 * @param {Identity} identity
 */
export async function signatureOf({ textSignature, htmlSignature }) {
  const html = htmlSignature ? await sanitize(htmlSignature) : textToHtml(textSignature);
  const text = (textSignature || htmlToText(html)).replaceAll("\r", "").trimEnd();
  if (!text && !htmlSignature) return { text: "", html: "" };
  const hasSeparator = /^-- ?\n/.test(text);
  return {
    text: `\n\n${hasSeparator ? "" : "-- \n"}${text}`,
    html: `<div class="${SIGNATURE_CLASS}">${textToHtml(hasSeparator ? "" : "\n-- ")}${html}</div>`,
  };
}

/** @returns {Preferences} */
export function preferences() {
  return { format: "html", undoSeconds: 10, ...JSON.parse(localStorage.getItem(storageKey()) ?? "{}") };
}

/** @param {Preferences} values */
export function savePreferences(values) {
  localStorage.setItem(storageKey(), JSON.stringify(values));
}

function storageKey() {
  return `compose-preferences:${boot.accountId}`;
}
