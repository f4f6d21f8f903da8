// Shows new mail and reminders. Tabs call it after a change, and the worker at a push; the first one tells.

import { ringing } from "../reminders/server.js";
import { details, routeOf } from "../reminders/words.js";
import { findNews, line, notices, text } from "./news.js";
import { ask, foundBy } from "./server.js";
import { DEVICE, alone, note, read } from "./store.js";

/** @import {Settings} from "./store.js" */

const ICON = new URL("../icon.png", import.meta.url).href;
const NEWEST_MAX = 100;
/** The tag of a notification that is about no particular message. */
const STATUS = "status";

/**
 * Also closes the notifications of mail that was read elsewhere. Returns whether it showed any.
 * @param {ServiceWorkerRegistration} registration
 * @param {Settings} settings
 */
export function showNewMail(registration, settings) {
  return alone("news", async () => {
    const [{ list }] = await ask(settings, ["Mailbox/get", { ids: null, properties: ["role", "unreadEmails"] }]);
    const inbox = list.find((/** @type {{role: string}} */ { role }) => role === "inbox");
    if (!inbox) return false;
    const query = { sort: [{ property: "receivedAt", isAscending: false }], limit: NEWEST_MAX };
    const properties = ["threadId", "receivedAt", "keywords", "from", "subject"];
    const [, newest, , woken] = await ask(
      settings,
      ["Email/query", { ...query, filter: { inMailbox: inbox.id } }],
      ["Email/get", { ...foundBy(0), properties }],
      ["Email/query", { ...query, filter: { inMailbox: inbox.id, hasKeyword: "$new", notKeyword: "$seen" } }],
      ["Email/get", { ...foundBy(2), properties }],
    );
    const emails = [...newest.list, ...woken.list];
    const { fresh, memory } = findNews(await read(DEVICE, "news"), emails, Date.now());
    const unread = new Set(emails.filter(({ keywords }) => !keywords.$seen).map(({ id }) => id));
    for (const shown of await registration.getNotifications()) {
      const ids = /** @type {string[] | undefined} */ (shown.data?.ids);
      if (ids ? !ids.some((id) => unread.has(id)) : fresh.length && !shown.data?.reminder) shown.close();
    }
    for (const { title, ...options } of notices(fresh, settings)) {
      await registration.showNotification(title, { ...options, icon: ICON });
    }
    await note("news", memory);
    showBadge(inbox.unreadEmails);
    return fresh.length > 0;
  });
}

/**
 * Also closes the notifications of reminders that no longer ring. Returns whether it showed any.
 * @param {ServiceWorkerRegistration} registration
 * @param {Settings} settings
 */
export function showReminders(registration, settings) {
  return alone("reminders", async () => {
    const { reminders } = await ringing(settings.accountId);
    const [ids, told] = [reminders.map(({ id }) => id), (await read(DEVICE, "reminders")) ?? []];
    for (const shown of await registration.getNotifications()) {
      if (shown.data?.reminder && !ids.includes(shown.data.reminder)) shown.close();
    }
    const fresh = reminders.filter(({ id }) => !told.includes(id));
    for (const reminder of fresh) {
      const body = line(details(reminder, settings.locale ?? settings.language, settings.timeZone));
      const data = { reminder: reminder.id, route: routeOf(reminder) };
      const options = { body, data, tag: reminder.id, icon: ICON, requireInteraction: true };
      await registration.showNotification(line(reminder.title) || text(settings, "reminder"), options);
    }
    await note("reminders", ids.length ? ids : undefined);
    return fresh.length > 0;
  });
}

/**
 * @param {ServiceWorkerRegistration} registration
 * @param {Settings} settings
 * @param {string} name
 */
export function showStatus(registration, settings, name, silent = false) {
  const body = text(settings, `${name}_body`);
  return registration.showNotification(text(settings, name), { body, tag: STATUS, icon: ICON, silent });
}

/**
 * For a push that has nothing new to tell. Safari revokes the permission of a site that shows nothing; Chromium and
 * Firefox mind only while no tab of the site is in use.
 * @param {ServiceWorkerRegistration} registration
 * @param {Settings} settings
 * @param {string} name
 * @param {boolean} isInUse
 */
export async function showQuietly(registration, settings, name, isInUse) {
  const last = (await registration.getNotifications()).at(-1);
  if (last) {
    const { title, body, tag, data, requireInteraction } = last;
    return registration.showNotification(title, { body, tag, data, requireInteraction, icon: ICON, silent: true });
  }
  await showStatus(registration, settings, name, true);
  if (isInUse) for (const shown of await registration.getNotifications({ tag: STATUS })) shown.close();
}

/**
 * On the icon of the installed app.
 * @param {number} count
 */
export function showBadge(count) {
  navigator.setAppBadge?.(count).catch(() => {});
}
