// Changes the document. HTML comes only from the server, which has escaped all text in it.

const NOTICE_MS = 6000;
const READING_MS_PER_CHARACTER = 70;

/** @typedef {{ createHTML(html: string): string }} Policy */
/** @type {Policy} */
const rules = { createHTML: (html) => html };
/** @type {Policy} The only one that the content security policy allows. */
const policy = Reflect.get(window, "trustedTypes")?.createPolicy("page", rules) ?? rules;

let noticeTimer = 0;

/** @param {string} html */
export function parse(html) {
  const template = document.createElement("template");
  template.innerHTML = policy.createHTML(html);
  return template.content;
}

/** @param {string} id */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`the document has no #${id}`);
  return element;
}

/**
 * Gives `current` the children of `next`. It keeps the nodes that both have, and with them focus, selection and scrolling.
 * Elements with different `data-key` are never the same. The content of one with `data-keep` belongs to the script.
 * @param {Node} current
 * @param {Node} next
 */
export function merge(current, next) {
  const old = [...current.childNodes];
  for (const wanted of [...next.childNodes]) {
    const position = old.findIndex((node) => identity(node) === identity(wanted));
    if (position < 0) {
      current.insertBefore(wanted, old[0] ?? null);
      continue;
    }
    for (const skipped of old.splice(0, position)) skipped.remove();
    const kept = old.shift();
    if (kept instanceof Element && wanted instanceof Element) mergeElement(kept, wanted);
    else if (kept && kept.nodeValue !== wanted.nodeValue) kept.nodeValue = wanted.nodeValue;
  }
  for (const rest of old) rest.remove();
}

/**
 * @param {Element} current
 * @param {Element} next
 */
function mergeElement(current, next) {
  if (current.hasAttribute("data-keep") || current.isEqualNode(next)) return;
  if (current instanceof HTMLInputElement && next instanceof HTMLInputElement) {
    if (current !== document.activeElement && current.defaultValue !== next.defaultValue) current.value = next.value;
  }
  for (const name of current.getAttributeNames()) {
    if (!next.hasAttribute(name) && !["open", "aria-busy"].includes(name)) current.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (current.getAttribute(name) !== value) current.setAttribute(name, value);
  }
  merge(current, next);
}

/** @param {Node} node */
function identity(node) {
  return node instanceof Element ? `${node.nodeName} ${node.getAttribute("data-key")}` : node.nodeName;
}

/** @param {string} text */
export function showNotice(text) {
  byId("notice").textContent = text;
  clearTimeout(noticeTimer);
  const duration = Math.max(NOTICE_MS, text.length * READING_MS_PER_CHARACTER);
  noticeTimer = setTimeout(() => byId("notice").replaceChildren(), duration);
}

/**
 * @param {Element | null} form
 * @param {string} text
 */
export function showError(form, text) {
  const place = form?.querySelector(".error[role=alert]");
  if (place) place.textContent = text;
  else showNotice(text);
  if (text) place?.scrollIntoView({ block: "nearest" });
}

/**
 * Tells a request that has got no answer from one that was refused.
 * @returns {boolean}
 * @param {unknown} error
 */
export function isUnanswered(error) {
  return error instanceof TypeError || error instanceof DOMException;
}

/** @param {unknown} error */
export function reasonOf(error) {
  const reason = error instanceof Error && !isUnanswered(error) ? error.message : "this manager does not answer";
  // A name such as shop_web keeps its spelling.
  return reason.replace(/^[a-z](?=[a-z]*[ :,])/, (letter) => letter.toUpperCase());
}
