// The editable HTML document. It is in a sandboxed frame whose content security policy allows no script and no request,
// so HTML that gets past the sanitiser still runs nothing, fetches nothing and cannot style the app.

export class Frame {
  element = document.createElement("iframe");
  /** The blob: URL that stands in for each cid: URL. @type {Map<string, string>} */
  #images = new Map();

  /** @param {string} label */
  constructor(label) {
    this.element.title = label;
    this.element.sandbox.add("allow-same-origin");
    /** Whether the document could be loaded. It settles once the element is in the page. */
    this.loaded = this.#load();
  }

  get document() {
    return /** @type {Document} */ (this.element.contentDocument);
  }

  /** The HTML as it is sent. */
  get html() {
    const template = this.parse(this.document.body.innerHTML);
    for (const image of template.content.querySelectorAll("img")) {
      const source = image.dataset.remoteSrc;
      if (source) image.setAttribute("src", source);
      delete image.dataset.remoteSrc;
    }
    return template.innerHTML;
  }

  /** @param {string} html Sanitised. */
  set html(html) {
    this.document.body.innerHTML = this.forDisplay(html);
    this.#chooseColors();
  }

  /**
   * Moves the sources of images that the frame cannot load to the attribute that the sanitiser uses for them.
   * @param {string} html Sanitised.
   */
  forDisplay(html) {
    const template = this.parse(html);
    for (const image of template.content.querySelectorAll("img")) {
      const source = image.getAttribute("src");
      if (!source || source.startsWith("data:")) continue;
      image.dataset.remoteSrc = source.replace(/^cid:(.*)/i, (_, cid) => cidUrl(percentDecode(cid)));
      const shown = this.#images.get(image.dataset.remoteSrc);
      if (shown) image.setAttribute("src", shown);
      else image.removeAttribute("src");
    }
    return template.innerHTML;
  }

  /**
   * Gives images that were copied in this frame their cid: URLs back.
   * @param {string} html
   */
  fromClipboard(html) {
    return [...this.#images].reduce((result, [source, shown]) => result.replaceAll(shown, source), html);
  }

  /**
   * @param {string} cid
   * @param {Blob} content
   */
  showImage(cid, content) {
    // With the sender's type, SVG would run in our origin when the image is opened in a tab.
    const shown = URL.createObjectURL(new Blob([content], { type: "image/png" }));
    this.#images.set(cidUrl(cid), shown);
    for (const image of this.document?.images ?? []) {
      if (image.dataset.remoteSrc === cidUrl(cid)) image.src = shown;
    }
  }

  /** Replaces data: images, which many mail clients do not show, by references to the files that it returns. */
  extractImages() {
    return [...this.document.images].flatMap((image) => {
      const [, subtype, base64] = image.src.match(/^data:image\/(\w+);base64,(.*)/s) ?? [];
      const bytes = base64 && decodeBase64(base64);
      if (!bytes) return [];
      const file = new File([bytes], `image.${subtype}`, { type: `image/${subtype}` });
      const cid = `${crypto.randomUUID()}@webmail.invalid`;
      image.dataset.remoteSrc = cidUrl(cid);
      this.showImage(cid, file);
      return [{ cid, file }];
    });
  }

  /**
   * The content of a template is inert.
   * @param {string} html
   */
  parse(html) {
    const template = this.document.createElement("template");
    template.innerHTML = html;
    return template;
  }

  dispose() {
    this.#images.forEach((url) => URL.revokeObjectURL(url));
  }

  /**
   * A sender's colours are chosen for a white page. A CSS rule would switch in the middle of an edit, and the browser
   * would then write the dark theme's colours into the message.
   */
  #chooseColors() {
    const hasColors = this.document.body.querySelector("[style*=color], [style*=background], [color], [bgcolor]");
    this.document.documentElement.style.colorScheme = hasColors ? "light" : getComputedStyle(this.element).colorScheme;
  }

  /** @returns {Promise<boolean>} */
  async #load() {
    this.element.src = new URL("editor.html", import.meta.url).href;
    await new Promise((resolve) => this.element.addEventListener("load", resolve, { once: true }));
    if (this.document?.body?.contentEditable !== "true") return false;
    // WebKit calls no listener in a frame without scripts, not even the parent's. The policy still forbids scripts.
    this.document.addEventListener("probe", (event) => event.preventDefault());
    const isIgnored = this.document.dispatchEvent(new Event("probe", { cancelable: true }));
    if (isIgnored && !this.element.sandbox.contains("allow-scripts")) {
      this.element.sandbox.add("allow-scripts");
      return this.#load();
    }
    this.document.documentElement.lang = document.documentElement.lang;
    this.document.addEventListener("input", () => this.#chooseColors());
    Object.assign(this.document.body, { role: "textbox", ariaMultiLine: "true", ariaLabel: this.element.title });
    return true;
  }
}

/**
 * Whether serialised HTML shows the part with this Content-ID.
 * @param {string} html
 * @param {string} cid
 */
export function refersTo(html, cid) {
  const urls = html.matchAll(/ src="cid:([^"]*)"/gi);
  return [...urls].some(([, found]) => percentDecode(found.replaceAll("&amp;", "&")) === cid);
}

/**
 * RFC 2392.
 * @param {string} cid
 */
export function cidUrl(cid) {
  return `cid:${encodeURI(cid)}`;
}

/** @param {string} text */
function percentDecode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** @param {string} text */
export function decodeBase64(text) {
  try {
    const binary = atob(text);
    return new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index));
  } catch {
    return null;
  }
}
