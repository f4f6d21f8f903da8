// The state of a subscribed calendar's feed, and refreshing it.

import { h, redraw } from "../dom.js";
import { formatDateTime, formatSize, t } from "../i18n.js";
import { dialog } from "../overlays.js";
import { write } from "../shared/api.js";
import { attempts, copyField } from "./forms.js";

/**
 * @import {Collection} from "./sidebar.js"
 * @typedef {object} Subscription
 * @property {string} source
 * @property {number | null} updated
 * @property {string | null} failure
 * @property {string} detail
 * @property {number} skipped
 * @property {number} bytesMax
 */

/**
 * Why the last refresh failed; empty if it did not.
 * @param {Subscription | null} subscription
 */
export function failureText(subscription) {
  if (!subscription?.failure) return "";
  const { failure, detail, bytesMax } = subscription;
  return t(`collection_failure.${failure}`, { detail, size: formatSize(bytesMax) });
}

/** @param {Collection} collection */
export async function showSubscription({ kind, id, name, subscription }) {
  if (!subscription) return;
  const { problem, attempt } = attempts();
  const status = h("div", { class: "stack subscription", role: "status" });
  /** @param {Subscription} current */
  const draw = (current) => {
    const { updated, skipped, failure } = current;
    const time = updated && formatDateTime(new Date(updated).toISOString());
    redraw(
      status,
      h("p", {}, time ? t("collection.refreshed", { time }) : t("collection.never_refreshed")),
      skipped > 0 && h("p", {}, t("collection.skipped", { count: skipped })),
      failure && h("p", { class: "notice warning" }, failureText(current)),
    );
  };
  const onclick = () => attempt(async () => {
    redraw(status, h("p", {}, t("reader.loading")));
    draw(await write("collections/refresh", { kind, id }));
  });
  draw(subscription);
  await dialog(name, [
    copyField(t("collection.source"), subscription.source),
    status,
    problem,
    h("p", { class: "muted" }, t("collection.subscribe_help")),
    h("button", { type: "button", "data-key": "refresh", onclick }, t("collection.refresh")),
  ]);
}
