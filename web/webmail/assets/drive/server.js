// The requests for the files that Everpost stores.

import { retry } from "../compose/server.js";
import { t } from "../i18n.js";
import { transfer } from "../jmap.js";
import { apiUrl, send } from "../shared/api.js";

/** @typedef {{owner?: string, path: string}} Place A path is empty or has a slash before each name. */

/** A larger file is sent only after the server has said that it would take it. */
const UNCHECKED_BYTES_MAX = 1 << 20;
/** Enough to outlast a failover. */
const UPLOAD_ATTEMPTS = 6;

/**
 * It has no time limit, since a folder may be large.
 * @param {string} route
 * @param {import("../shared/api.js").Query} query
 */
export function change(route, query, value = {}) {
  return send(`drive/${route}`, query, new Blob([JSON.stringify(value)]));
}

/**
 * Fails with the type "exists" if it would replace a file without being told to.
 * @param {Place & {replace?: boolean}} target
 * @param {File} file
 * @param {HTMLProgressElement} progress
 * @param {AbortSignal} signal
 */
export async function store(target, file, progress, signal) {
  // The upload of a folder or of a deleted file would look like an outage.
  await file.slice(0, 1).arrayBuffer();
  const content = file.slice(0, file.size, "application/octet-stream");
  const attempt = async () => {
    if (file.size > UNCHECKED_BYTES_MAX) await change("file", { ...target, check: file.size });
    await transfer(apiUrl("drive/file", target), content, (done) => (progress.value = done), signal);
  };
  await retry(attempt, () => progress.removeAttribute("value"), UPLOAD_ATTEMPTS);
}

/** @param {Place} place */
export async function ensureFolder(place) {
  await retry(() => change("folder", place), undefined, UPLOAD_ATTEMPTS).catch((error) => {
    if (error.type !== "exists") throw error;
  });
}

/**
 * @param {Place} folder
 * @param {string} name
 * @returns {Place}
 */
export function inside({ owner, path }, name) {
  if (!name || name.includes("/")) throw new Error(t("files_error.bad_name"));
  return { owner, path: `${path}/${name}` };
}
