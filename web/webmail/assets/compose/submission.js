// Sending and cancelling. The server holds a message during the undo time, so closing the tab changes nothing.

import { JmapError } from "../jmap.js";
import { distinct, toAscii } from "./addresses.js";
import { call, isTransient, mailboxId, retry } from "./server.js";

/** @typedef {import("./draft.js").Draft} Draft */

const MOVE_ATTEMPTS = 3;

/**
 * The server creates one submission for an ENVID, however often and on whichever node it is asked.
 * @param {Draft} draft Saved.
 * @param {number} undoSeconds
 */
export function newSubmission(draft, undoSeconds) {
  const parameters = { ENVID: crypto.randomUUID(), ...(undoSeconds && { HOLDFOR: String(undoSeconds) }) };
  const rcptTo = distinct([...draft.to, ...draft.cc, ...draft.bcc]).map(({ email }) => ({ email: toAscii(email) }));
  const envelope = { mailFrom: { email: toAscii(draft.from.email), parameters }, rcptTo };
  return { identityId: draft.identityId, emailId: draft.emailIds[0], envelope };
}

/**
 * Repeats `draft.submission` until the server confirms or refuses it.
 * @param {Draft} draft
 * @param {() => void} onDelay
 * @param {boolean} mayBeSent An earlier attempt got no answer. Only a SetError then shows that it failed.
 * @returns {Promise<{id: string, undoStatus: string}>}
 */
export async function submit(draft, onDelay, mayBeSent) {
  const created = await retry(async () => {
    const onSuccessUpdateEmail = { "#send": await moveTo("sent") };
    const create = { send: draft.submission };
    const result = await call("EmailSubmission/set", { create, onSuccessUpdateEmail }).catch((error) => {
      mayBeSent ||= isTransient(error);
      throw mayBeSent ? new JmapError({ type: "network" }) : error;
    });
    if (!result.created?.send) throw new JmapError(result.notCreated.send);
    return result.created.send;
  }, onDelay);
  await ensureMoved(draft, "sent");
  await markOriginal(draft, true);
  return created;
}

/**
 * @param {Draft} draft
 * @param {string} id Of the submission.
 * @param {() => void} onDelay
 */
export async function cancel(draft, id, onDelay) {
  await retry(async () => {
    const update = { [id]: { undoStatus: "canceled" } };
    const onSuccessUpdateEmail = { [id]: await moveTo("drafts") };
    const { notUpdated } = await call("EmailSubmission/set", { update, onSuccessUpdateEmail });
    if (notUpdated?.[id]) throw new JmapError(notUpdated[id]);
  }, onDelay);
  await ensureMoved(draft, "drafts");
  await markOriginal(draft, null);
}

/**
 * The implicit Email/set can fail by itself, and a sent message that stays in Drafts invites sending it again.
 * @param {Draft} draft
 * @param {"sent" | "drafts"} role
 */
async function ensureMoved({ emailIds: [id] }, role) {
  const attempt = async () => {
    const { notUpdated } = await call("Email/set", { update: { [id]: await moveTo(role) } });
    if (notUpdated?.[id]) throw new JmapError(notUpdated[id]);
  };
  await retry(attempt, undefined, MOVE_ATTEMPTS).catch(() => {});
}

/** @param {"sent" | "drafts"} role */
async function moveTo(role) {
  return { mailboxIds: { [await mailboxId(role)]: true }, "keywords/$draft": role === "drafts" || null };
}

/**
 * A failure does not concern the message: the original may be deleted, or shared without the right to write.
 * @param {Draft} draft
 * @param {true | null} value
 */
async function markOriginal({ original }, value) {
  if (!original) return;
  const update = { [original.id]: { [`keywords/${original.keyword}`]: value } };
  await call("Email/set", { accountId: original.accountId, update }).catch(() => {});
}
