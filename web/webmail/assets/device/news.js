// Which messages deserve a notification, and its words. The server's push/new_mail.rs decides when to push.

/**
 * @typedef {{id: string, threadId: string, receivedAt: string, keywords: Record<string, boolean>,
 *   from: {name: string | null, email: string}[] | null, subject: string | null}} Email
 * @typedef {{since: number, told: string[]}} Memory What was received before `since` is no news.
 * @typedef {{language: string, texts: Record<string, string>}} Wording
 */

/** Deliveries can overtake each other. A message that is older than the newest by more was imported or moved. */
const RECENT_MS = 3_600_000;
const TOLD_MAX = 500;
/** More messages at once get one notification together. */
const SEPARATE_MAX = 3;
const LINE_LENGTH_MAX = 150;

/**
 * @param {Memory | undefined} memory Without one, nothing is new.
 * @param {Email[]} emails The newest of the Inbox, and those that have come back from a snooze.
 * @param {number} now
 * @returns {{fresh: Email[], memory: Memory}} The oldest first.
 */
export function findNews(memory, emails, now) {
  const byKey = new Map(emails.map((email) => [email.keywords.$new ? `${email.id} woken` : email.id, email]));
  const time = (/** @type {Email} */ email) => Date.parse(email.receivedAt);
  const isFresh = (/** @type {string} */ key, /** @type {Email} */ email) => {
    const { $seen, $draft, $new } = email.keywords;
    return memory && !memory.told.includes(key) && !$seen && !$draft && ($new || time(email) >= memory.since);
  };
  const fresh = [...byKey].filter(([key, email]) => isFresh(key, email)).map(([, email]) => email);
  // A message that has left the Inbox may be snoozed again.
  const earlier = (memory?.told ?? []).filter((key) => !byKey.has(key) && !key.endsWith(" woken"));
  const newest = Math.min(now, Math.max(0, ...emails.map(time)));
  return {
    fresh: fresh.sort((a, b) => time(a) - time(b)),
    memory: {
      since: Math.max(memory?.since ?? now - RECENT_MS, newest - RECENT_MS),
      told: [...byKey.keys(), ...earlier].slice(0, TOLD_MAX),
    },
  };
}

/**
 * @param {Email[]} fresh
 * @param {Wording} wording
 * @returns {{title: string, body: string, tag: string, data: {thread?: string, email?: string, ids: string[]}}[]}
 */
export function notices(fresh, wording) {
  const sender = (/** @type {Email} */ { from }) =>
    line(from?.[0]?.name) || line(from?.[0]?.email) || text(wording, "no_sender");
  if (fresh.length > SEPARATE_MAX) {
    const body = line([...new Set(fresh.map(sender).reverse())].join(", "));
    const data = { ids: fresh.map(({ id }) => id) };
    return [{ title: text(wording, "many", fresh.length), body, tag: `many:${data.ids.at(-1)}`, data }];
  }
  return fresh.map((email) => ({
    title: sender(email),
    body: line(email.subject) || text(wording, "no_subject"),
    tag: email.id,
    data: { thread: email.threadId, email: email.id, ids: [email.id] },
  }));
}

/**
 * A text of the table `mail_notify`. The worker cannot use i18n.js, which reads the page.
 * @param {Wording} wording
 * @param {string} name
 */
export function text({ language, texts }, name, count = 0) {
  const key = `mail_notify.${name}`;
  const form = texts[key] ?? texts[`${key}_${new Intl.PluralRules(language).select(count)}`] ?? texts[`${key}_other`];
  return form.replace("{{count}}", count.toLocaleString(language));
}

/**
 * One line, without the characters that reverse what follows.
 * @param {string | null | undefined} value
 */
export function line(value) {
  const plain = (value ?? "").slice(0, 10 * LINE_LENGTH_MAX).replace(/[\u202a-\u202e\u2066-\u2069]/g, "");
  const letters = [...plain.replace(/[\p{Cc}\s]+/gu, " ").trim()];
  return letters.length > LINE_LENGTH_MAX ? `${letters.slice(0, LINE_LENGTH_MAX).join("")}…` : letters.join("");
}
