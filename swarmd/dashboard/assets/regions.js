// Fills the parts of a page that have a request of their own: a trace (`data-load`) and logs (`data-stream`).

import { parse, reasonOf } from "./dom.js";
import { follow, showTimeRange } from "./logs.js";
import { request, textOf } from "./session.js";

/** @type {Map<HTMLElement, AbortController>} */
const started = new Map();

/** Starts the regions that have appeared, and stops those that have gone. A hidden tab has no streams. */
export function updateRegions({ restartStreams = false } = {}) {
  showTimeRange();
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
    if (stream && response.ok) await follow(region, response);
    else region.replaceChildren(parse(await textOf(response)));
  } catch (error) {
    if (controller.signal.aborted) return;
    region.querySelector(".loading, .error")?.remove();
    region.append(Object.assign(document.createElement("p"), { className: "error", textContent: reasonOf(error) }));
  }
  // The next refresh of the page opens the stream again, unless it was a time range.
  if (stream && !region.querySelector("[data-end]")) started.delete(region);
}
