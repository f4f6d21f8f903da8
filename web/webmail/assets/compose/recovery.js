// Open drafts in the tab's session storage, where they outlast a reload and a new login. They are encrypted with a key
// that the server gives only to their author, because someone else may be the next to log in.

import { boot } from "../boot.js";
import { decodeBase64 } from "./frame.js";

/** @typedef {import("./draft.js").Draft} Draft */

const PREFIX = "compose:";

/** The drafts that wait to be written. @type {Set<Draft>} */
const waiting = new Set();
let writing = Promise.resolve();
/** @type {Promise<CryptoKey> | undefined} */
let key;

/**
 * Never fails. A draft that is too large for the storage has only its copy on the server.
 * @param {Draft} draft
 */
export function remember(draft) {
  waiting.add(draft);
  return enqueue(draft, async () => {
    if (!waiting.delete(draft)) return;
    const iv = crypto.getRandomValues(new Uint8Array(12));
    const plain = new TextEncoder().encode(JSON.stringify(draft));
    const sealed = await crypto.subtle.encrypt({ name: "AES-GCM", iv }, await loadKey(), plain);
    sessionStorage.setItem(PREFIX + draft.key, [iv, new Uint8Array(sealed)].map(encodeBase64).join());
  });
}

/** @param {Draft} draft */
export function forget(draft) {
  return enqueue(draft, async () => sessionStorage.removeItem(PREFIX + draft.key));
}

/** Returns this user's drafts, and deletes those of others. */
export async function recall() {
  /** @type {Draft[]} */
  const drafts = [];
  for (const [name, value] of Object.entries(sessionStorage).filter(([name]) => name.startsWith(PREFIX))) {
    try {
      const [iv, sealed] = value.split(",").map(decodeBase64);
      const plain = await crypto.subtle.decrypt({ name: "AES-GCM", iv }, await loadKey(), sealed);
      drafts.push(JSON.parse(new TextDecoder().decode(plain)));
    } catch {
      sessionStorage.removeItem(name);
    }
  }
  return drafts;
}

/**
 * An entry that cannot be updated is deleted, or it would later replace newer text.
 * @param {Draft} draft
 * @param {() => Promise<void>} write
 */
function enqueue(draft, write) {
  writing = writing.then(write).catch(() => sessionStorage.removeItem(PREFIX + draft.key));
  return writing;
}

function loadKey() {
  key ??= crypto.subtle
    .digest("SHA-256", new TextEncoder().encode(boot.secret))
    .then((bytes) => crypto.subtle.importKey("raw", bytes, "AES-GCM", false, ["encrypt", "decrypt"]));
  return key;
}

/** @param {Uint8Array} bytes */
function encodeBase64(bytes) {
  return btoa(bytes.reduce((text, byte) => text + String.fromCharCode(byte), ""));
}
