// The fields of a message. They write every change into the draft.

import { h } from "../dom.js";
import { t } from "../i18n.js";
import { confirm } from "../overlays.js";
import { distinct, formatAddress, isValid } from "./addresses.js";
import { Attachments } from "./attachments.js";
import { RECIPIENT_FIELDS, usedAttachments } from "./draft.js";
import { Editor } from "./editor.js";
import { isWildcard, signatureOf } from "./identities.js";
import { Recipients } from "./recipients.js";
import { download, explain, sizeLimit } from "./server.js";

export class Form {
  /**
   * @param {import("./draft.js").Draft} draft
   * @param {import("./identities.js").Identity[]} identities
   * @param {() => void} onChange
   * @param {(text: string) => void} onError
   */
  constructor(draft, identities, onChange, onError) {
    this.draft = draft;
    this.identities = identities.filter((identity) => !isWildcard(identity));
    this.onChange = onChange;
    this.onError = onError;
    const changed = () => this.#headerChanged();
    this.to = new Recipients("to", t("compose.to"), draft.to, changed);
    this.cc = new Recipients("cc", t("compose.cc"), draft.cc, changed);
    this.bcc = new Recipients("bcc", t("compose.bcc"), draft.bcc, changed);
    this.#showOnRequest(this.cc, t("compose.cc"));
    this.#showOnRequest(this.bcc, t("compose.bcc"));
    this.subject = h("input", { name: "subject", autocomplete: "off", dir: "auto", spellcheck: "true" });
    this.subject.value = draft.subject;
    this.subject.addEventListener("input", changed);
    this.attachments = new Attachments(draft, onChange, onError);
    this.editor = new Editor(t("compose.body"), () => this.#bodyChanged(), (files) => this.attach(files));
    this.element = h(
      "div",
      { class: "compose-form" },
      this.#senderRow(),
      ...RECIPIENT_FIELDS.map((name) => this[name].element),
      h("label", { class: "compose-row" }, h("span", {}, t("compose.subject")), this.subject),
      this.editor.element,
      this.attachments.element,
    );
  }

  /** Call it once the element is in the page. */
  async start() {
    await this.editor.start(this.draft);
    this.attachments.bytesMax = await sizeLimit();
    Object.assign(this.draft, this.editor.value);
    for (const { cid, blobId } of usedAttachments(this.draft)) {
      // An image that cannot be shown now is still sent.
      if (cid && blobId) download(blobId).then((content) => this.editor.frame.showImage(cid, content), () => {});
    }
  }

  focus() {
    if (!this.draft.to.length) this.to.input.focus();
    else if (!this.draft.subject) this.subject.focus();
    else this.editor.focus();
  }

  /** @param {File[]} files */
  attach(files) {
    files.forEach((file) => this.attachments.add(file));
  }

  /** Resolves when the draft has everything that was pasted or attached. */
  async settle() {
    await this.editor.pasting;
    this.#bodyChanged();
    await this.attachments.uploading;
  }

  /** What keeps the message from being sent. */
  addressProblems() {
    this.markRefused([]);
    const all = RECIPIENT_FIELDS.flatMap((name) => this.draft[name]);
    if (!all.length) return [t("compose.no_recipients")];
    return all.filter((it) => !isValid(it)).map(({ email }) => t("compose.bad_address", { address: email }));
  }

  /** @param {string[]} emails */
  markRefused(emails) {
    RECIPIENT_FIELDS.forEach((name) => this[name].markRefused(emails));
  }

  async switchFormat() {
    const { editor, draft } = this;
    if (editor.hasFormatting && !(await confirm(t("compose.lose_formatting"), t("compose.plain")))) return;
    const signature = await signatureOf(this.#identity()).catch(() => ({ text: "", html: "" }));
    // The images of the text become attachments.
    usedAttachments(draft).forEach((part) => (part.cid = null));
    editor.switchFormat(signature);
    this.#bodyChanged();
    this.attachments.render();
  }

  #headerChanged() {
    RECIPIENT_FIELDS.forEach((name) => (this.draft[name] = this[name].value));
    this.draft.subject = this.subject.value;
    this.onChange();
  }

  #bodyChanged() {
    const images = this.editor.frame.extractImages();
    Object.assign(this.draft, this.editor.value);
    images.forEach(({ file, cid }) => this.attachments.add(file, cid));
    this.onChange();
  }

  /**
   * @param {Recipients} field
   * @param {string} label
   */
  #showOnRequest(field, label) {
    if (field.value.length) return;
    field.element.hidden = true;
    const button = h("button", { type: "button", class: "compose-reveal", "data-tool": field.input.name }, label);
    button.addEventListener("click", () => {
      field.element.hidden = false;
      field.input.focus();
      button.remove();
    });
    this.to.input.parentElement?.append(button);
  }

  #identity() {
    return this.identities.find(({ id }) => id === this.draft.identityId) ?? this.identities[0];
  }

  #senderRow() {
    const select = h("select", { name: "from" }, ...this.identities.map((it) => new Option(formatAddress(it), it.id)));
    select.value = this.draft.identityId;
    select.addEventListener("change", () => this.#changeSender(this.identities[select.selectedIndex]));
    return h("label", { class: "compose-row" }, h("span", {}, t("compose.from")), select);
  }

  /** @param {import("./identities.js").Identity} next */
  async #changeSender(next) {
    const old = this.#identity();
    const from = { name: next.name, email: next.email };
    Object.assign(this.draft, { identityId: next.id, from, replyTo: next.replyTo ?? [] });
    this.bcc.value = [...distinct(this.bcc.value, old.bcc ?? []), ...(next.bcc ?? [])];
    this.bcc.element.hidden &&= !this.bcc.value.length;
    this.#headerChanged();
    try {
      this.editor.replaceSignature(await signatureOf(old), await signatureOf(next), this.draft.attribution);
      this.#bodyChanged();
    } catch (error) {
      this.onError(explain(error));
    }
  }
}
