// Conversion between plain text and HTML.

const BLOCK = /^(address|article|blockquote|center|d[dlt]|div|figure|footer|h[1-6r]|header|li|[ou]l|p|pre|section|tr)$/;

/** @param {string} text */
export function escapeHtml(text) {
  return text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** @param {string} text */
export function quoteText(text) {
  return text.trimEnd().replace(/^.?/gm, (first) => (first === "" || first === ">" ? `>${first}` : `> ${first}`));
}

/** @param {string} text */
export function textToHtml(text) {
  let html = "";
  let depth = 0;
  for (const line of text.split(/\r?\n/)) {
    const prefix = line.match(/^(> ?){0,20}/)?.[0] ?? "";
    const wanted = prefix.replaceAll(" ", "").length;
    for (; depth < wanted; depth++) html += QUOTE_START;
    for (; depth > wanted; depth--) html += "</blockquote>";
    const content = escapeHtml(line.slice(prefix.length)).replaceAll("\t", "    ");
    html += `<div>${content.replace(/^ | (?= |$)/g, "&nbsp;") || "<br>"}</div>`;
  }
  return html + "</blockquote>".repeat(depth);
}

export const QUOTE_START =
  '<blockquote type="cite" style="margin:0 0 0 0.8ex;border-left:2px solid #b8c0cc;padding-left:1ex">';

/** @param {string} html Sanitised. */
export function htmlToText(html) {
  // The page's policy reports each style attribute, even in an inert template.
  const template = document.createElement("template");
  template.innerHTML = html.replace(/<[a-z](?:[^>"]|"[^"]*")*>/g, (tag) => tag.replace(' style="', ' data-style="'));
  return treeToText(template.content);
}

/**
 * The text alternative of an HTML tree, with its quotes, lists and the targets of its links.
 * @param {Node} root
 */
export function treeToText(root, isPreformatted = false) {
  /** @type {string[]} */
  const lines = [];
  let line = "";
  const breakLine = () => {
    lines.push(line.replace(/[ \t]$/, "").replaceAll("\u00a0", " "));
    line = "";
  };
  const endBlock = () => line && breakLine();
  /** @type {(node: Node, keepsSpaces: boolean) => void} */
  const visit = (node, keepsSpaces) => {
    if (node.nodeType === Node.TEXT_NODE) {
      const text = node.nodeValue ?? "";
      line += keepsSpaces ? text : text.replace(/[ \t\r\n]+/g, " ").replace(/^ /, line.slice(-1).trim() ? " " : "");
    }
    if (node.nodeType !== Node.ELEMENT_NODE) return;
    const element = /** @type {HTMLElement} */ (node);
    const name = element.localName;
    const style = element.getAttribute("style") ?? element.getAttribute("data-style") ?? "";
    if (/display:\s*none/.test(style) || (name === "blockquote" && !element.textContent?.trim())) return;
    keepsSpaces ||= name === "pre" || /white-space:\s*pre/.test(style);
    if (BLOCK.test(name)) endBlock();
    if (name === "br") breakLine();
    else if (name === "blockquote") lines.push(quoteText(treeToText(element, keepsSpaces)));
    else if (name === "li") lines.push(bullet(element) + treeToText(element, keepsSpaces).replaceAll("\n", "\n  "));
    else element.childNodes.forEach((child) => visit(child, keepsSpaces));
    line += suffix(element);
    if (BLOCK.test(name)) endBlock();
    if (/^(p|h\d)$/.test(name) && element.nextElementSibling && lines.at(-1)?.trim()) lines.push("");
  };
  root.childNodes.forEach((child) => visit(child, isPreformatted));
  endBlock();
  return lines.join("\n");
}

/** @param {Element} item */
function bullet(item) {
  const list = item.parentElement;
  return list?.localName === "ol" ? `${[...list.children].indexOf(item) + 1}. ` : "- ";
}

/** @param {Element} element */
function suffix(element) {
  const target = element.getAttribute("href")?.replace(/^mailto:|\/$/g, "");
  const description = element.getAttribute("alt");
  if (target && !element.textContent?.includes(target)) return ` <${element.getAttribute("href")}>`;
  if (description) return `[${description}]`;
  if (element.matches("td:not(:last-child), th:not(:last-child)")) return "\t";
  return element.localName === "hr" ? "----------" : "";
}
