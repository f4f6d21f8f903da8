// Dragging rows or a folder onto a folder.

/** @import {Mailbox} from "./mailboxes.js" */
/** @typedef {{mayMoveTo: (mailbox: Mailbox) => boolean, moveTo: (mailbox: Mailbox) => unknown}} Dragged */

const TYPE = "application/x-everpost";
/** @type {Dragged | undefined} */
let dragged;

/**
 * @param {DragEvent} event
 * @param {Dragged} what
 */
export function startDrag({ dataTransfer, target }, what) {
  if (!dataTransfer) return;
  dataTransfer.setData(TYPE, "1");
  dataTransfer.effectAllowed = "move";
  dragged = what;
  target?.addEventListener("dragend", () => (dragged = undefined), { once: true });
}

/**
 * @param {HTMLElement} element
 * @param {() => Mailbox} mailbox
 */
export function acceptDrops(element, mailbox) {
  for (const type of /** @type {const} */ (["dragenter", "dragover", "dragleave", "drop"])) {
    element.addEventListener(type, (event) => {
      if (!event.dataTransfer?.types.includes(TYPE) || !dragged?.mayMoveTo(mailbox())) return;
      event.preventDefault();
      element.classList.toggle("drop-target", type === "dragover");
      if (type === "drop") dragged.moveTo(mailbox());
    });
  }
}
