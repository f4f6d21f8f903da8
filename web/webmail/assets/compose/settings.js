// The dialog for identities, signatures and the composer's preferences.

import { h } from "../dom.js";
import { t } from "../i18n.js";
import { JmapError } from "../jmap.js";
import { confirm, toast } from "../overlays.js";
import { formatAddress, isValid, parseAddresses, toAscii } from "./addresses.js";
import { textToHtml } from "./convert.js";
import { Editor } from "./editor.js";
import { findSender, isWildcard, loadIdentities, preferences, savePreferences } from "./identities.js";
import { call, explain, sanitize } from "./server.js";

/** @typedef {import("./identities.js").Identity} Identity */

const UNDO_SECONDS = [0, 5, 10, 20, 30];

export class Settings {
  /** @type {Identity[]} */
  #identities = [];
  /** Unset while a new identity is being entered. @type {Identity | undefined} */
  #shown;
  #isChanged = false;
  #choice = h("select", { name: "identity" });
  #name = h("input", { name: "name", autocomplete: "name" });
  #email = h("input", { name: "email", inputmode: "email" });
  #replyTo = h("input", { name: "replyTo", inputmode: "email" });
  #bcc = h("input", { name: "bcc", inputmode: "email" });
  #isDefault = h("input", { name: "default", type: "checkbox" });
  #signature = new Editor(t("compose.signature"), () => (this.#isChanged = true));
  #format = h("select", { name: "format" });
  #undo = h("select", { name: "undo" });
  #delete = h("button", { type: "button", class: "danger" }, t("compose.delete_identity"));
  #errors = h("div", { class: "compose-errors bad", role: "alert" });
  #dialog = h("dialog", { class: "prompt compose-settings", "aria-label": t("compose.settings") });

  async open() {
    this.#format.append(new Option(t("compose.formatted"), "html"), new Option(t("compose.plain"), "text"));
    for (const count of UNDO_SECONDS) {
      this.#undo.append(new Option(count ? t("compose.seconds", { count }) : t("compose.off"), String(count)));
    }
    this.#format.value = preferences().format;
    this.#undo.value = String(preferences().undoSeconds);
    this.#choice.addEventListener("change", () => this.#attempt(() => this.#choose(this.#choice.value)));
    this.#delete.addEventListener("click", () => this.#attempt(() => this.#destroy()));
    this.#dialog.addEventListener("close", () => this.#dialog.remove());
    this.#dialog.append(this.#makeForm());
    document.body.append(this.#dialog);
    try {
      await this.#signature.start({ text: "", html: "" });
      await this.#show();
    } catch (error) {
      this.#dialog.remove();
      throw error;
    }
    this.#dialog.showModal();
  }

  #makeForm() {
    /** @type {(label: string, control: HTMLElement) => HTMLElement} */
    const field = (label, control) => h("label", {}, label, control);
    /** @type {(...fields: HTMLElement[]) => HTMLElement} */
    const grid = (...fields) => h("div", { class: "compose-grid" }, ...fields);
    const cancel = h("button", { type: "button" }, t("common.cancel"));
    cancel.addEventListener("click", () => this.#dialog.close());
    const details = grid(
      field(t("compose.name"), this.#name),
      field(t("compose.address"), this.#email),
      field(t("compose.reply_to"), this.#replyTo),
      field(t("compose.always_bcc"), this.#bcc),
    );
    details.addEventListener("input", () => (this.#isChanged = true));
    const form = h(
      "form",
      {},
      h("h2", {}, t("compose.settings")),
      field(t("compose.identity"), this.#choice),
      details,
      h("div", {}, t("compose.signature"), this.#signature.element),
      h("h3", {}, t("compose.this_browser")),
      h("label", { class: "choice" }, this.#isDefault, t("compose.default_identity")),
      grid(field(t("compose.default_format"), this.#format), field(t("compose.undo_time"), this.#undo)),
      this.#errors,
      h("div", { class: "compose-buttons" }, this.#delete, cancel, h("button", { class: "primary" }, t("common.save"))),
    );
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      this.#attempt(async () => {
        await this.#saveIdentity();
        savePreferences({ ...preferences(), format: this.#format.value, undoSeconds: Number(this.#undo.value) });
        this.#dialog.close();
        toast(t("compose.settings_saved"));
      });
    });
    return form;
  }

  /** @param {() => Promise<void>} action */
  async #attempt(action) {
    if (this.#dialog.ariaBusy) return;
    this.#dialog.ariaBusy = "true";
    this.#errors.replaceChildren();
    await action().catch((error) => this.#errors.append(explain(error)));
    this.#choice.value = this.#shown?.id ?? "";
    this.#dialog.ariaBusy = null;
  }

  /** @param {string} id */
  async #choose(id) {
    await this.#saveIdentity();
    await this.#show(id);
  }

  /** @param {string} [id] Empty for a new identity, and unset for the default one. */
  async #show(id) {
    this.#identities = (await loadIdentities()).filter((identity) => !isWildcard(identity));
    const usual = findSender(this.#identities, []).identity;
    const shown = this.#identities.find((identity) => identity.id === (id ?? usual.id));
    const html = shown?.htmlSignature ? await sanitize(shown.htmlSignature) : textToHtml(shown?.textSignature ?? "");
    const options = this.#identities.map((identity) => new Option(formatAddress(identity), identity.id));
    this.#choice.replaceChildren(...options, new Option(t("compose.add_identity"), ""));
    this.#choice.value = shown?.id ?? "";
    this.#name.value = shown?.name ?? "";
    this.#email.value = shown?.email ?? "";
    this.#email.disabled = Boolean(shown);
    this.#replyTo.value = shown?.replyTo?.map(formatAddress).join(", ") ?? "";
    this.#bcc.value = shown?.bcc?.map(formatAddress).join(", ") ?? "";
    this.#isDefault.checked = this.#isDefault.disabled = shown === usual;
    this.#signature.value = { text: "", html };
    this.#delete.hidden = !shown?.mayDelete;
    this.#shown = shown;
    this.#isChanged = false;
  }

  async #saveIdentity() {
    await this.#signature.pasting;
    let id = this.#shown?.id;
    if (this.#isChanged) {
      const { text, html } = this.#signature.value;
      const values = {
        name: this.#name.value.trim(),
        replyTo: addressesIn(this.#replyTo),
        bcc: addressesIn(this.#bcc),
        textSignature: text.trimEnd(),
        htmlSignature: text.trim() || html?.includes("<img") ? html : "",
      };
      const email = id ? null : addressesIn(this.#email)?.[0].email;
      const result = await setIdentity(id ? { update: { [id]: values } } : { create: { added: { ...values, email } } });
      id ??= result.created.added.id;
      this.#isChanged = false;
    }
    if (id && this.#isDefault.checked) savePreferences({ ...preferences(), identityId: id });
  }

  async #destroy() {
    if (!(await confirm(t("compose.confirm_delete_identity"), t("compose.delete_identity")))) return;
    await setIdentity({ destroy: [this.#shown?.id] });
    await this.#show();
  }
}

/** @param {Record<string, unknown>} change */
async function setIdentity(change) {
  const result = await call("Identity/set", change);
  const [error] = Object.values({ ...result.notCreated, ...result.notUpdated, ...result.notDestroyed });
  if (error) throw new JmapError(error);
  return result;
}

/** @param {HTMLInputElement} input */
function addressesIn(input) {
  const addresses = parseAddresses(input.value);
  const bad = addresses.find((address) => !isValid(address));
  if (bad) throw new Error(t("compose.bad_address", { address: bad.email }));
  return addresses.length ? addresses.map(({ name, email }) => ({ name, email: toAscii(email) })) : null;
}
