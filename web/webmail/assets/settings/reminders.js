// The section for the calendar's reminders.

import { h } from "../dom.js";
import { t } from "../i18n.js";
import { toast } from "../overlays.js";
import { choices, defaults, readDefaults, setDefault } from "../reminders/defaults.js";
import { card, checkbox, field, select } from "./controls.js";

export async function settingsSection() {
  await readDefaults();
  const hint = (/** @type {string} */ name) => h("p", { class: "help" }, t(`mail_settings.${name}`));
  return h(
    "div",
    { class: "stack" },
    card(t("mail_settings.default_reminder"), menu("timed"), menu("allDay"), hint("default_reminder_hint")),
    card("", checkbox("remindByMail"), hint("reminder_push_hint")),
  );
}

/** @param {import("../reminders/defaults.js").Kind} kind */
function menu(kind) {
  const stored = () => `${defaults[kind] ?? ""}`;
  const element = select(kind, choices(kind, defaults[kind]), stored());
  /** Changes go one at a time, so that the last one wins. @type {Promise<unknown>} */
  let queue = Promise.resolve();
  element.addEventListener("change", () => {
    const minutes = element.value ? Number(element.value) : null;
    const failed = (/** @type {Error} */ error) => {
      element.value = stored();
      toast(error.message);
    };
    queue = queue.then(() => setDefault(kind, minutes)).then(() => toast(t("common.saved")), failed);
  });
  return field(t(`mail_settings.reminder_${kind}`), element);
}
