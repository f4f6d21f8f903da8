// The owner's links and shared folders: their lists and dialogs.

import { attempts, copyField } from "../collections/forms.js";
import { shareDialog } from "../collections/sharing.js";
import { h, redraw, tool } from "../dom.js";
import { t } from "../i18n.js";
import { emit } from "../jmap.js";
import { confirm, dialog } from "../overlays.js";
import { route } from "../route.js";
import { read } from "../shared/api.js";
import { linkOptions, linkTerms, linkUrl } from "./link-options.js";
import { change } from "./server.js";
import { keyed, matches, placeLink, readable, summary } from "./widgets.js";

/**
 * @import {Place} from "./server.js"
 * @typedef {{path: string, token: string, created: number, expires: number | null, hasPassword: boolean}} Link
 * @typedef {[path: string, grantee: string, rights: string]} Share
 */

/**
 * @param {Place} place
 * @param {AbortSignal} signal
 */
export async function listLinks({ path }, signal) {
  const { q } = route();
  /** @param {Link} link */
  const row = (link) => () => h(
    "li",
    { "data-name": link.path },
    h("div", {}, ...summary("link", link.path.slice(1), linkTerms(link))),
    keyed(link.token, tool("edit", `${t("files.links")}: ${link.path}`, () => showLinks(link.path))),
    tool("trash", `${t("collection.revoke_feed")}: ${link.path}`, () => revoke(link).finally(() => emit("files"))),
  );
  return { rows: (await readLinks(path, signal)).filter((link) => matches(link.path, q)).map(row) };
}

/** @param {string} path */
export async function showLinks(path) {
  const [{ problem, attempt }, options] = [attempts(), linkOptions()];
  const list = h("div", { class: "stack drive-links" });
  const create = h("button", { class: "primary" }, t("collection.create_feed"));
  /** @type {(link: Link) => HTMLElement} */
  const row = (link) => {
    const field = copyField(linkTerms(link), linkUrl(link));
    const onclick = () => attempt(() => revoke(link).then(draw)).then(() => create.focus());
    field.append(tool("trash", t("collection.revoke_feed"), onclick));
    return field;
  };
  const draw = async () => redraw(list, ...(await readLinks(path)).map(row));
  await draw();
  const help = h("p", { class: "muted" }, t("files.link_help"));
  const closed = dialog(readable(path.slice(1)), [help, options.element, create, problem, list]);
  create.form?.addEventListener("submit", (event) => {
    event.preventDefault();
    attempt(async () => {
      const url = linkUrl(await options.create(path));
      await draw();
      [...list.querySelectorAll("input")].find(({ value }) => value === url)?.focus();
    });
  });
  await closed;
  emit("files");
}

/**
 * @param {Place} place
 * @param {AbortSignal} signal
 */
export async function listShares(place, signal) {
  /** @type {Share[]} */
  const shares = await read("drive/shares", place, signal);
  /** @param {Share} share */
  const row = ([path, grantee, rights]) => () => h(
    "li",
    { "data-name": path },
    placeLink({ path }, ...summary("folder", path.slice(1), grantee, t(`collection_rights.${rights}`))),
    tool("edit", t("collection.share_title", { name: path }), () => shareFolder(path)),
  );
  return { rows: shares.filter(([path, grantee]) => matches(`${path} ${grantee}`, route().q)).map(row) };
}

/** @param {string} path */
export async function shareFolder(path) {
  /** @returns {Promise<import("../collections/sharing.js").Sharing>} */
  const load = async () => {
    /** @type {Share[]} */
    const all = await read("drive/shares");
    return { shares: all.filter(([folder]) => folder === path).map(([, ...share]) => share), delegates: [] };
  };
  const save = (/** @type {object} */ grant) => change("shares", { path }, grant).then(load);
  await shareDialog("folder", readable(path.slice(1)), await load(), save);
  emit("files");
}

/**
 * @param {string} path
 * @param {AbortSignal} [signal]
 */
async function readLinks(path, signal) {
  /** @type {Link[]} */
  const links = await read("drive/links", { path }, signal);
  return links.sort((one, other) => other.created - one.created);
}

/** @param {Link} link */
async function revoke({ token }) {
  if (await confirm(t("files.confirm_revoke"), t("collection.revoke_feed"))) await change("revoke", {}, { token });
}
