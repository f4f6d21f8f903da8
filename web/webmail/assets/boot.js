// What the server puts into the page, so that the first request can already ask for mail.

/**
 * @type {{accountId: string, address: string, csrf: string, secret: string, inboxId: string | null,
 *   texts: Record<string, string>}}
 */
export const boot = JSON.parse(document.getElementById("boot")?.textContent ?? "");
