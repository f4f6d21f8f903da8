// The parts that load after the list is on the screen.

import { JmapError } from "./jmap.js";

export function loadReader() {
  return import("./reader/conversation.js").catch(notLoaded);
}

export function loadComposer() {
  return import("./compose/index.js").catch(notLoaded);
}

/** @param {Parameters<typeof import("./compose/index.js").compose>[0]} options */
export async function compose(options) {
  await (await loadComposer()).compose(options);
}

/**
 * Browsers remember a failed import until the page is loaded again.
 * @param {unknown} cause
 * @returns {never}
 */
function notLoaded(cause) {
  console.error(cause);
  throw new JmapError({ type: "notLoaded" });
}
