// Fills the parts of a page that have a request of their own: a trace (`data-load`) and logs (`data-stream`).

import { parse, reasonOf } from "./dom.js";
import { request, textOf } from "./session.js";

const MAX_LINES = 2000;
/** The log follows new lines while it is scrolled this close to its end. */
const FOLLOW_PX = 40;
const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });

/** @type {Map<HTMLElement, AbortController>} */
const started = new Map();

/** Starts the regions that have appeared, and stops those that have gone. A hidden tab has no streams. */
export function updateRegions({ restartStreams = false } = {}) {
  for (const [region, controller] of started) {
    if (region.isConnected && !(region.dataset.stream && (document.hidden || restartStreams))) continue;
    controller.abort();
    started.delete(region);
  }
  for (const region of document.querySelectorAll("[data-load], [data-stream]")) {
    if (region instanceof HTMLElement && !started.has(region) && !document.hidden) start(region);
  }
}

/** @param {HTMLElement} region */
async function start(region) {
  const controller = new AbortController();
  started.set(region, controller);
  const { load, stream } = region.dataset;
  try {
    if (load) region.parentElement?.scrollIntoView({ block: "nearest" });
    const response = await request(load ?? stream ?? "", { signal: controller.signal });
    if (stream && response.ok && response.body) await follow(region, response.body);
    else region.replaceChildren(parse(await textOf(response)));
  } catch (error) {
    if (controller.signal.aborted) return;
    region.querySelector(".loading, .error")?.remove();
    region.append(Object.assign(document.createElement("p"), { className: "error", textContent: reasonOf(error) }));
  }
  // The next refresh of the page opens the stream again.
  if (stream) started.delete(region);
}

/**
 * @param {HTMLElement} log
 * @param {NonNullable<Response["body"]>} body
 */
async function follow(log, body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let unread = "";
  log.replaceChildren();
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (unread + chunk.value).split("\n");
    unread = lines.pop() ?? "";
    append(log, parse(lines.slice(-MAX_LINES).join("")));
    await new Promise(requestAnimationFrame);
  }
}

/**
 * @param {HTMLElement} log
 * @param {DocumentFragment} lines
 */
function append(log, lines) {
  const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < FOLLOW_PX;
  for (const time of lines.querySelectorAll("time")) {
    time.textContent = clock.format(new Date(time.dateTime));
    time.title = time.dateTime;
  }
  log.append(lines);
  for (let surplus = log.childElementCount - MAX_LINES; surplus > 0; surplus -= 1) log.firstElementChild?.remove();
  if (isAtEnd) log.scrollTop = log.scrollHeight;
}
