// Opens INBOX with imapflow and prints what it was told, as JSON. Arguments: port, user, password, earlier output.
const { ImapFlow } = require("imapflow");

async function main(port, user, pass, earlier) {
  const auth = { user, pass };
  const client = new ImapFlow({ host: "127.0.0.1", port, secure: false, doSTARTTLS: false, auth, qresync: true, logger: false });
  const told = { vanished: [], flags: {} };
  client.on("expunge", (event) => told.vanished.push(event.uid));
  client.on("flags", (event) => (told.flags[event.uid] = [...event.flags]));
  await client.connect();
  const known = earlier ? { uidValidity: BigInt(earlier.validity), changedSince: BigInt(earlier.modseq) } : {};
  const mailbox = await client.mailboxOpen("INBOX", known);
  told.validity = String(mailbox.uidValidity);
  told.modseq = String(mailbox.highestModseq);
  told.ids = (await client.fetchAll("1:*", { envelope: true, bodyStructure: true })).map((message) => message.emailId);
  told.unseen = await client.search({ seen: false }, { uid: true });
  told.names = (await client.list()).map((entry) => entry.path);
  told.quota = (await client.getQuota()).storage;
  told.enabled = [...client.enabled];
  told.compressed = Boolean(client._deflate);
  await client.logout();
  console.log(JSON.stringify(told));
}

const [port, user, pass, earlier] = process.argv.slice(2);
main(Number(port), user, pass, earlier && JSON.parse(earlier)).catch((error) => {
  console.error(error);
  process.exit(1);
});
