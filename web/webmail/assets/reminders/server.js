// Asks the server for the reminders that ring, from a page or the service worker.

import { Unavailable, request, unavailable } from "../device/server.js";

/**
 * @param {string} accountId
 * @returns {Promise<{reminders: import("./words.js").Reminder[], waitSeconds: number | null,
 *   locale: {language: string, zone: string}}>}
 */
export async function ringing(accountId) {
  const response = await request(address(accountId));
  if (!response.ok) throw new Unavailable(`${response.status}`);
  return response.json().catch(unavailable);
}

/** @param {string} accountId */
export function address(accountId) {
  return `/mail/api/reminders?_account=${accountId}`;
}
