// The composer's entry points.

import { boot } from "../boot.js";
import { loadStyle } from "../dom.js";
import { t } from "../i18n.js";
import { confirm } from "../overlays.js";
import { Composer, composers } from "./composer.js";
import { loadIdentities } from "./identities.js";
import { recall } from "./recovery.js";
import { Settings } from "./settings.js";
import { forward, fromMailto, reply, resume } from "./start.js";

/** Keeps a double click from opening two windows. @type {Set<string>} */
const opening = new Set();

await loadStyle(new URL("compose.css", import.meta.url));

addEventListener("beforeunload", (event) => {
  if ([...composers].some((composer) => composer.hasUnsavedWork)) event.preventDefault();
});

/**
 * @param {{mode: string, accountId?: string, emailId?: string, mailto?: string}} options The mode is `new`, `reply`,
 *   `replyAll`, `forward`, `forwardAsAttachment` or `draft`.
 */
export async function compose({ mode, accountId = boot.accountId, emailId = "", mailto = "" }) {
  const existing = mode === "draft" && [...composers].find(({ draft }) => draft.emailIds.includes(emailId));
  if (existing) return existing.show();
  if (opening.has(emailId)) return;
  opening.add(emailId);
  try {
    const identities = await loadIdentities();
    let draft;
    if (mode === "draft") draft = resume(identities, accountId, emailId);
    else if (mode.startsWith("reply")) draft = reply(identities, accountId, emailId, mode === "replyAll");
    else if (mode.startsWith("forward")) draft = forward(identities, accountId, emailId, mode !== "forward");
    else draft = fromMailto(identities, mailto);
    await new Composer(await draft, identities).open();
  } finally {
    opening.delete(emailId);
  }
}

/** Reopens the messages that were being written when the page was left. */
export async function restore() {
  for (const draft of await recall()) await new Composer(draft, await loadIdentities()).open();
}

/** Saves the open messages, and returns whether to go on. */
export async function beforeLogout() {
  const open = [...composers];
  await Promise.allSettled(open.map(({ autosave }) => autosave.flush()));
  const isLossy = open.some((composer) => composer.hasUnsavedWork);
  if (isLossy && !(await confirm(t("compose.confirm_logout"), t("compose.logout")))) return false;
  await Promise.all(open.map((composer) => composer.end()));
  return true;
}

export function openSettings() {
  return new Settings().open();
}
