// The buttons that lead to Files and to the WebDAV folders. Everything else is loaded when one is used.

import { boot } from "../boot.js";
import { tool } from "../dom.js";
import { t } from "../i18n.js";
import { loadPart } from "../lazy.js";
import { openMenu } from "../overlays.js";

/** Stands for the files that Everpost itself stores. @type {import("../boot.js").Application} */
export const OWN_FILES = { name: "", label: t("mail_app.files"), link: null, hasFiles: boot.hasFiles };

/**
 * One button for Files if they are on, and one for the applications that have files, with a menu if several have.
 * @param {string} key Of the label.
 * @param {(files: typeof import("./index.js"), application: import("../boot.js").Application) => unknown} action
 */
export function filesButton(key, action) {
  return [...button("files", [OWN_FILES], key, action), ...button("cloud", boot.applications, key, action)];
}

/**
 * @param {string} symbol
 * @param {import("../boot.js").Application[]} applications
 * @param {string} key
 * @param {Parameters<typeof filesButton>[1]} action
 */
function button(symbol, applications, key, action) {
  const items = applications.filter(({ hasFiles }) => hasFiles).map((application) => ({
    label: application.label,
    run: async () => {
      const files = await loadPart(() => import("./index.js"));
      // A double click opens one picker.
      if (!document.querySelector(".files")) await action(files, application);
    },
  }));
  if (!items.length) return [];
  const label = t(key, { name: items.map((item) => item.label).join(" / ") });
  return [tool(symbol, label, ({ currentTarget }) => (items[1] ? openMenu(currentTarget, items) : items[0].run()))];
}
