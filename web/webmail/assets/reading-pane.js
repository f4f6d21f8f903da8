// The right pane: the open conversation and its commands. On a narrow screen it covers the list.

import { Rows, step } from "./commands.js";
import { h, icon, redraw, tool } from "./dom.js";
import { t } from "./i18n.js";
import { events } from "./jmap.js";
import { loadReader } from "./lazy.js";
import { list } from "./list.js";
import { commandButtons } from "./list-pane.js";
import { closeThread, place, route } from "./route.js";

const commands = h("div", { class: "list-tools" });
const bar = h(
  "div",
  { class: "bar" },
  tool("back", t("mail_command.back"), closeThread),
  commands,
  tool("up", t("mail_command.previous"), () => step(-1)),
  tool("down", t("mail_command.next"), () => step(1)),
);
const blank = h("p", { class: "blank" }, icon("unread"), t("mail.choose"));
const content = h("div", { id: "reading", tabindex: -1 }, blank);
export const readingPane = h("section", { class: "reading-pane", "aria-label": t("mail.conversation") }, bar, content);

/** @type {import("./reader/conversation.js").Conversation | undefined} */
export let conversation;
let shown = "";

export async function showConversation() {
  const { accountId } = place();
  const { thread, email } = route();
  const wanted = thread ? [accountId, thread, email].join() : "";
  if (wanted === shown) return;
  shown = wanted;
  conversation = undefined;
  const isTyping = document.activeElement?.closest("input, [role=dialog]");
  document.body.classList.toggle("is-reading", Boolean(thread));
  content.replaceChildren(thread ? h("p", { class: "blank late" }, t("reader.loading")) : blank);
  if (!isTyping) (thread ? content : list.element).focus();
  if (!thread) return;
  try {
    const { Conversation } = await loadReader();
    if (wanted !== shown) return;
    conversation = new Conversation(accountId, thread, email);
    content.replaceChildren(conversation.element);
    await conversation.update();
  } catch (error) {
    if (wanted !== shown) return;
    const retry = h("button", { type: "button", onclick: () => location.reload() }, t("reader.retry"));
    content.replaceChildren(h("p", { class: "blank", role: "alert" }, /** @type {Error} */ (error).message, retry));
  }
}

events.addEventListener("list", () => redraw(commands, ...commandButtons(Rows.open)));
events.addEventListener("list", () => list.error?.type === "accountNotFound" && route().thread && closeThread());
events.addEventListener("mail", () => conversation?.update());
