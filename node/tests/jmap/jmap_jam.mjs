// The usual work of the jmap-jam library. Arguments: the session's URL, a bearer token, a recipient.

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const { JamClient } = await import(createRequire(import.meta.url).resolve("jmap-jam"));
const [sessionUrl, bearerToken, recipient] = process.argv.slice(2);
const jam = new JamClient({ sessionUrl, bearerToken });
const accountId = await jam.getPrimaryAccount();

const [mailboxes] = await jam.api.Mailbox.get({ accountId });
const roles = Object.fromEntries(mailboxes.list.map(({ role, id }) => [role, id]));

const filter = { inMailbox: roles.inbox, text: "figures" };
const [{ emails, threads, snippets }] = await jam.requestMany((t) => {
  const found = t.Email.query({ accountId, filter, collapseThreads: true });
  const emails = t.Email.get({ accountId, ids: found.$ref("/ids"), fetchTextBodyValues: true });
  const threads = t.Thread.get({ accountId, ids: emails.$ref("/list/*/threadId") });
  const snippets = t.SearchSnippet.get({ accountId, filter, emailIds: found.$ref("/ids") });
  return { found, emails, threads, snippets };
});
const [email] = emails.list;
assert.equal(email.subject, "Budget für Mai");
assert.match(email.bodyValues[email.textBody[0].partId].value, /the first figures/);
assert.deepEqual(threads.list[0].emailIds, [email.id]);
assert.match(snippets.list[0].preview, /<mark>figures<\/mark>/);

const { blobId } = await jam.uploadBlob(accountId, new Blob(["a;b"], { type: "text/csv" }));
const download = await jam.downloadBlob({ accountId, blobId, mimeType: "text/csv", fileName: "für Mai.csv" });
assert.equal(await download.text(), "a;b");

const [identities] = await jam.api.Identity.get({ accountId });
const [identity] = identities.list;
const draft = {
  mailboxIds: { [roles.drafts]: true },
  from: [{ email: identity.email }],
  to: [{ email: recipient }],
  subject: "Re: Budget für Mai",
  bodyValues: { text: { value: "Grüße" } },
  textBody: [{ partId: "text", type: "text/plain" }],
  attachments: [{ blobId, type: "text/csv", name: "für Mai.csv" }],
};
const [saved] = await jam.api.Email.set({
  accountId,
  create: { draft },
  update: { [email.id]: { "keywords/$flagged": true } },
});
const [sent] = await jam.api.EmailSubmission.set({
  accountId,
  create: { reply: { identityId: identity.id, emailId: saved.created.draft.id } },
  onSuccessUpdateEmail: { "#reply": { mailboxIds: { [roles.sent]: true } } },
});
assert.ok(sent.created.reply.id);

const [changes] = await jam.api.Email.changes({ accountId, sinceState: emails.state });
assert.deepEqual([changes.created, changes.updated, changes.destroyed], [[saved.created.draft.id], [email.id], []]);

await jam.api.VacationResponse.set({ accountId, update: { singleton: { isEnabled: true, textBody: "Away" } } });
const [vacation] = await jam.api.VacationResponse.get({ accountId });
assert.equal(vacation.list[0].textBody, "Away");
