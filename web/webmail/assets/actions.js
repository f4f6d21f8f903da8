// Changes to emails, and their undoing. A patch names the wanted state, so it is safe to send twice.

import { boot } from "./boot.js";
import { t } from "./i18n.js";
import { IDS_PER_CALL, JmapError, batches, call, emit, getAll } from "./jmap.js";
import { ensureMailbox, findMailbox, mailboxOf } from "./mailboxes.js";
import { confirm, toast } from "./overlays.js";

/** @import {Mailbox, Right} from "./mailboxes.js" */
/**
 * @typedef {{accountId: string, emailIds: string[], mailboxId?: string}} Target With `mailboxId`, only the emails in
 *   that mailbox are meant, and their copies elsewhere stay.
 * @typedef {{id: string, keywords: Record<string, boolean>, mailboxIds: Record<string, boolean>}} Email
 * @typedef {Record<string, true | null>} Patch
 * @typedef {(() => Promise<unknown>)[]} UndoSteps
 */

/**
 * @param {string} accountId
 * @param {string[]} emailIds
 */
export async function markRead(accountId, emailIds) {
  const emails = (await load({ accountId, emailIds })).filter((it) => may(accountId, it, "maySetSeen"));
  await update(accountId, emails, () => ({ "keywords/$seen": true }), []);
  if (emails.length) emit("mail");
}

/**
 * @param {Target} target
 * @param {"$seen" | "$flagged"} keyword
 * @param {boolean} isSet
 */
export function setKeyword(target, keyword, isSet) {
  const text = t(`mail_done.${isSet ? "" : "un"}${keyword.slice(1)}`);
  const patch = { [`keywords/${keyword}`]: isSet || null };
  return undoable(target, text, (emails, undo) => update(target.accountId, emails, () => patch, undo));
}

/**
 * @param {Target} target
 * @param {Mailbox} to
 */
export function move(target, to) {
  return undoable(target, t("mail_done.moved", { folder: to.label }), (emails, undo) => {
    if (to.accountId !== target.accountId) return transfer(target, emails, to, undo);
    const junkId = findMailbox("junk", to.accountId)?.id ?? "";
    const patch = (/** @type {Email} */ email) => {
      /** @type {Patch} */
      const changes = { ...leaving(target, email), [`mailboxIds/${to.id}`]: true };
      const isJunk = to.id === junkId;
      const isVerdict = isJunk || (email.mailboxIds[junkId] && to.role !== "trash");
      if (!isVerdict || !to.myRights.maySetKeywords || !may(to.accountId, email, "maySetKeywords")) return changes;
      // RFC 8621 4.1.1.
      return { ...changes, "keywords/$junk": isJunk || null, "keywords/$notjunk": !isJunk || null };
    };
    return update(target.accountId, emails, patch, undo);
  });
}

/**
 * Uses the user's own mailbox if the owner does not share theirs.
 * @param {Target} target
 * @param {string} role
 */
export async function moveToRole(target, role) {
  const owners = findMailbox(role, target.accountId);
  await move(target, owners?.myRights.mayAddItems ? owners : await ensureMailbox(role, boot.accountId));
}

/**
 * Moves to Trash. What is there already is deleted, after a question.
 * @param {Target} target
 */
export async function remove(target) {
  const trashId = findMailbox("trash", target.accountId)?.id;
  const { mailboxId } = target;
  const places = mailboxId ? [mailboxId] : (await load(target)).flatMap((it) => Object.keys(it.mailboxIds));
  if (places.some((id) => id !== trashId)) await moveToRole(target, "trash");
  else if (await confirm(t("mail.confirm_destroy"), t("common.delete"))) {
    await destroy({ ...target, mailboxId: trashId });
  }
}

/** @param {Target} target */
export function destroy(target) {
  return undoable(target, t("mail_done.destroyed"), (emails) => takeOut(target, emails));
}

/**
 * Works in batches. After a failure, what was done so far can be undone.
 * @param {Target} target
 * @param {string} text
 * @param {(emails: Email[], undo: UndoSteps) => Promise<void>} change
 */
async function undoable(target, text, change) {
  /** @type {UndoSteps} */
  const steps = [];
  const undo = async () => {
    for (const step of steps) await step();
    toast(t("mail_done.undone"));
    emit("mail");
  };
  try {
    for (const [index, emailIds] of [...batches(target.emailIds)].entries()) {
      if (index) toast(t("mail.progress", { done: index * IDS_PER_CALL, total: target.emailIds.length }));
      await change(await load({ ...target, emailIds }), steps);
    }
  } catch (error) {
    if (!(error instanceof JmapError)) throw error;
    text = error.message;
  }
  toast(text, steps.length ? undo : undefined);
  emit("mail");
}

/**
 * @param {Target} target
 * @returns {Promise<Email[]>}
 */
async function load({ accountId, emailIds, mailboxId }) {
  const emails = await getAll("Email", accountId, emailIds, ["keywords", "mailboxIds"]);
  return emails.filter((email) => !mailboxId || email.mailboxIds[mailboxId]);
}

/**
 * @param {string} accountId
 * @param {Email} email
 * @param {Right} right
 */
export function may(accountId, email, right) {
  return Object.keys(email.mailboxIds).every((id) => mailboxOf(accountId, id)?.myRights[right]);
}

/**
 * @param {string} accountId
 * @param {Email[]} emails
 * @param {(email: Email) => Patch} patchOf
 * @param {UndoSteps} undo
 */
async function update(accountId, emails, patchOf, undo) {
  for (const batch of batches(emails)) {
    /** @type {Record<string, Patch>[]} */
    const [patches, inverse] = [{}, {}];
    for (const email of batch) {
      for (const [path, value] of Object.entries(patchOf(email))) {
        const [property, key] = /** @type {["keywords" | "mailboxIds", string]} */ (path.split("/"));
        if (Boolean(email[property][key]) === Boolean(value)) continue;
        (patches[email.id] ??= {})[path] = value;
        (inverse[email.id] ??= {})[path] = !value || null;
      }
    }
    if (!Object.keys(patches).length) continue;
    const { updated, notUpdated } = await set({ accountId, update: patches });
    for (const id in notUpdated) delete inverse[id];
    if (updated) undo.push(async () => check((await set({ accountId, update: inverse })).notUpdated));
    check(notUpdated);
  }
}

/**
 * Moves to another account. An original is removed only after its copy is confirmed.
 * @param {Target} target
 * @param {Email[]} emails
 * @param {Mailbox} to
 * @param {UndoSteps} undo
 */
async function transfer(target, emails, to, undo) {
  const { copies, errors } = await copy(target.accountId, to.accountId, emails, () => ({ [to.id]: true }));
  const moved = emails.filter(({ id }) => copies.has(id));
  /** @type {Map<string, Email>} */
  const originals = new Map(moved.map((email) => [copies.get(email.id), email]));
  const back = async () => {
    const source = { accountId: to.accountId, mailboxId: to.id, emailIds: [...originals.keys()] };
    // An original that is still in another mailbox needs no copy.
    const kept = await load({ accountId: target.accountId, emailIds: moved.map(({ id }) => id) });
    const { accountId, mailboxId } = target;
    if (mailboxId) await update(accountId, kept, () => ({ [`mailboxIds/${mailboxId}`]: true }), []);
    const all = await load(source);
    const gone = all.filter(({ id }) => !kept.some((email) => copies.get(email.id) === id));
    check((await copy(to.accountId, target.accountId, gone, ({ id }) => originals.get(id)?.mailboxIds)).errors);
    await takeOut(source, all);
  };
  if (moved.length) undo.push(back);
  await takeOut(target, moved);
  check(errors);
}

/**
 * Is sent once, because a second attempt could make a second copy.
 * @param {string} fromAccountId
 * @param {string} accountId
 * @param {Email[]} emails
 * @param {(email: Email) => unknown} mailboxIdsOf
 */
async function copy(fromAccountId, accountId, emails, mailboxIdsOf) {
  const create = Object.fromEntries(emails.map((it) => [it.id, { id: it.id, mailboxIds: mailboxIdsOf(it) }]));
  const { created, notCreated } = await call("Email/copy", { fromAccountId, accountId, create });
  return { copies: new Map(Object.entries(created ?? {}).map(([id, it]) => [id, it.id])), errors: notCreated };
}

/**
 * Removes emails from the target's mailbox, and destroys those that are in no other.
 * @param {Target} target
 * @param {Email[]} emails
 */
async function takeOut(target, emails) {
  const stays = (/** @type {Email} */ email) => target.mailboxId && Object.keys(email.mailboxIds).length > 1;
  await update(target.accountId, emails.filter(stays), (email) => leaving(target, email), []);
  const ids = emails.filter((email) => !stays(email)).map(({ id }) => id);
  if (ids.length) check((await set({ accountId: target.accountId, destroy: ids })).notDestroyed);
}

/**
 * @param {Target} target
 * @param {Email} email
 * @returns {Patch}
 */
function leaving({ mailboxId }, email) {
  const ids = mailboxId ? [mailboxId] : Object.keys(email.mailboxIds);
  return Object.fromEntries(ids.map((id) => [`mailboxIds/${id}`, null]));
}

/** @param {Record<string, unknown>} parameters */
function set(parameters) {
  return call("Email/set", parameters, { retry: true });
}

/**
 * Throws the first SetError. An email that is gone needs no change.
 * @param {Record<string, {type: string}> | null} errors
 */
function check(errors) {
  const error = Object.values(errors ?? {}).find(({ type }) => type !== "notFound");
  if (error) throw new JmapError(error);
}
