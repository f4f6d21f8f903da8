// The expiry and password of a new link.

import { h } from "../dom.js";
import { fromWallClock, t, wallClock } from "../i18n.js";
import { change } from "./server.js";
import { formatTime } from "./widgets.js";

const DEFAULT_DAYS = 30;
/** So many characters always fit the server's limit in bytes. */
const PASSWORD_LENGTH_MAX = 1000;

export function linkOptions() {
  const day = (/** @type {number} */ days) => wallClock(new Date(Date.now() + days * 86_400_000)).slice(0, 10);
  const last = h("input", { type: "date", name: "expires", min: day(0), max: "9999-01-01", value: day(DEFAULT_DAYS) });
  // It is shown, since the user must pass it on, and so that no browser fills in the account's password.
  const plain = { autocomplete: "off", autocapitalize: "none", spellcheck: "false" };
  const password = h("input", { name: "secret", maxlength: PASSWORD_LENGTH_MAX, ...plain });
  const fields = [h("label", {}, t("files.last_day"), last), h("label", {}, t("files.link_password"), password)];
  /** @param {string} path */
  const create = async (path) => {
    const expires = last.value ? fromWallClock(`${last.value}T23:59`).getTime() / 1000 + 59 : null;
    const { token } = await change("links", { path }, { expires, password: password.value });
    return { token, expires, hasPassword: Boolean(password.value) };
  };
  return { element: h("div", { class: "field-row" }, ...fields), create };
}

/** @param {{token: string}} link */
export function linkUrl({ token }) {
  return `${location.origin}/s/${token}`;
}

/** @param {{expires: number | null, hasPassword: boolean}} link */
export function linkTerms({ expires, hasPassword }) {
  const end = expires ? t("files.until", { time: formatTime(expires) }) : t("files.no_expiry");
  return hasPassword ? `${end} · ${t("files.with_password")}` : end;
}
