// Address lists as people type and paste them, and mailto: URIs.

/** @typedef {{name?: string | null, email: string}} Address */

const TOKEN = /"(?:[^"\\]|\\.)*"(?:@[^\s,;<>]+)?|<[^<>]*>|\[mailto:[^[\]]*\]|\([^()]*\)|[,;\t]|[^\s,;<(]+|\S/gi;
const ATOM = String.raw`[^\s\p{C}()<>\[\]:;@\\,."]+`;
const LABEL = String.raw`[\p{L}\p{N}][\p{L}\p{M}\p{N}-]*`;
const ADDR_SPEC = new RegExp(
  String.raw`^(${ATOM}(\.${ATOM})*|"([^"\\\p{C}]|\\[ -~])+")@(${LABEL}(\.${LABEL})+|\[[\w:.]+\])$`,
  "u",
);

/**
 * Text that is no address becomes an entry that fails `isValid`, so that no recipient is dropped silently.
 * @param {string} text
 * @returns {Address[]}
 */
export function parseAddresses(text) {
  return text
    .normalize("NFC")
    .replace(/[\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/g, "")
    .replace(/[，；＜＞＠]/g, (wide) => wide.normalize("NFKC"))
    .replace(/[“”„]/g, '"')
    .replace(/<([^<>]*)<mailto:[^<>]*>\s*>/gi, "<$1>")
    .replace(/^([^@\n]*?)\r?\n[ \t]*</gm, "$1 <")
    .split(/[\r\n]+/)
    .flatMap((line) => (line.includes("\t") && line.includes("@") ? parseRow(line.split("\t")) : parseLine(line)));
}

/** @param {Address} address */
export function isValid({ email }) {
  return email.length <= 254 && ADDR_SPEC.test(email);
}

/**
 * Writes the domain with A-labels (RFC 5890), which need no SMTPUTF8.
 * @param {string} email
 */
export function toAscii(email) {
  const start = email.lastIndexOf("@") + 1;
  const url = `https://${email.slice(start)}`;
  const isIdn = isValid({ email }) && /[^ -~]/.test(url) && URL.canParse(url);
  return isIdn ? email.slice(0, start) + new URL(url).hostname : email;
}

/**
 * The form in which addresses are compared.
 * @param {Address} address
 */
export function keyOf({ email }) {
  return toAscii(email).toLowerCase();
}

/**
 * @param {Address[]} addresses
 * @param {Address[]} except
 */
export function distinct(addresses, except = []) {
  const seen = new Set(except.map(keyOf));
  return addresses.filter((address) => !seen.has(keyOf(address)) && seen.add(keyOf(address)));
}

/** @param {Address} address */
export function formatAddress({ name, email }) {
  if (!name) return email;
  return `${/[,;:"<>@()\\]/.test(name) ? `"${name.replace(/["\\]/g, "\\$&")}"` : name} <${email}>`;
}

/**
 * RFC 6068. A plus sign is no space, and fields other than these are ignored.
 * @param {string} uri
 */
export function parseMailto(uri) {
  const [path, ...query] = uri.replace(/^mailto:(\/\/)?/i, "").split("?");
  const encoded = `to=${path.replaceAll("&", "%26")}&${query.join("?")}`.replaceAll("+", "%2B");
  const fields = [...new URLSearchParams(encoded)];
  /** @param {string} name */
  const field = (name) => fields.flatMap(([key, value]) => (key.toLowerCase() === name ? [value] : [])).join("\n");
  return {
    to: parseAddresses(field("to")),
    cc: parseAddresses(field("cc")),
    bcc: parseAddresses(field("bcc")),
    subject: field("subject").replace(/\s+/g, " "),
    inReplyTo: field("in-reply-to").match(/[^\s<>]+@[^\s<>]+/g) ?? [],
    body: field("body").replace(/\r\n?/g, "\n"),
  };
}

/**
 * A row of a spreadsheet. Up to two cells of text name its address.
 * @param {string[]} cells
 */
function parseRow(cells) {
  const found = cells.filter((cell) => cell.includes("@")).flatMap(parseLine);
  const names = cells.filter((cell) => !cell.includes("@") && /\p{L}/u.test(cell));
  if (found.length === 1 && names.length <= 2) found[0].name ||= names.join(" ").trim() || null;
  return found;
}

/** @param {string} line */
function parseLine(line) {
  const tokens = line.match(TOKEN) ?? [];
  /** @type {Address[]} */
  const found = [];
  /** @type {string[]} */
  const words = [];
  const takeWords = () => words.splice(0).map(unquote).join(" ").replaceAll(" ,", ",").replace(/,$/, "");
  const endEntry = () => words.length && found.push({ name: null, email: takeWords() });
  tokens.forEach((token, index) => {
    const [previous, next] = [tokens[index - 1] ?? ";", tokens[index + 1] ?? ""];
    const isName = /^(<|\[mailto:)/i.test(next) && !token.startsWith("<");
    if (token === ";" || token === "\t") {
      endEntry();
    } else if (token === ",") {
      // Outlook does not quote the comma in "Last, First <address>".
      if (words.length && previous !== ",") words.push(token);
    } else if (token.includes("@") && !isName) {
      if (previous === "," && !words[0]?.startsWith('"')) endEntry();
      const email = unquote(token.replace(/^[<([](.*)[>)\]]$/, "$1").trim()).replace(/^mailto:|\.$/gi, "");
      const name = takeWords();
      found.push({ name: name && name !== email ? name : null, email });
    } else if (/^\(.*\)$/.test(token) && !words.length && previous.includes("@") && found.length) {
      found[found.length - 1].name ||= token.slice(1, -1);
    } else if (token.endsWith(":") && !words.includes(",")) {
      // The name of a group or of a header field.
      words.length = 0;
    } else {
      words.push(token);
      if (/^<.*>$/.test(token)) endEntry();
    }
  });
  endEntry();
  return found;
}

/** @param {string} text */
function unquote(text) {
  return /^(["']).*\1$/.test(text) ? text.slice(1, -1).replace(/\\(.)/g, "$1") : text;
}
