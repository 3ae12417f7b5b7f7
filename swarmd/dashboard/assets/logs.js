// Shows and saves logs. The server sends times in UTC, and people see them in their own zone.

import { parse, reasonOf, showNotice } from "./dom.js";
import { linesOf, request } from "./session.js";

const MAX_LINES = 2000;
/** The log follows new lines while it is scrolled this close to its end. */
const FOLLOW_PX = 40;
const MAX_ALIGNED_NAME = 24;
const MINUTE_MS = 60_000;

/** @type {WeakMap<Element, string>} The time that the server has last put into each field. */
const shownTimes = new WeakMap();
let isDownloading = false;

/**
 * @param {HTMLElement} log
 * @param {Response} response
 */
export async function follow(log, response) {
  log.replaceChildren();
  for await (const lines of linesOf(response)) {
    append(log, parse(lines.slice(-MAX_LINES).join("")));
    await new Promise(requestAnimationFrame);
  }
}

/**
 * @param {HTMLElement} log
 * @param {DocumentFragment} lines
 * @param {HTMLElement} [box] The element that scrolls.
 */
export function append(log, lines, box = log) {
  const isAtEnd = box.scrollHeight - box.scrollTop - box.clientHeight < FOLLOW_PX;
  for (const time of lines.querySelectorAll("time")) {
    time.textContent = localTime(time.dateTime).replace("T", " ");
    time.title = time.dateTime;
  }

  alignNames(log, lines);
  log.append(lines);
  for (let surplus = log.childElementCount - MAX_LINES; surplus > 0; surplus -= 1) log.firstElementChild?.remove();
  if (isAtEnd) box.scrollTop = box.scrollHeight;
}

/**
 * Widens the column of names, so that the output of all tasks begins at the same place.
 * @param {HTMLElement} log
 * @param {DocumentFragment} lines
 */
function alignNames(log, lines) {
  const lengths = Array.from(lines.querySelectorAll("b"), (name) => name.textContent.length);
  const longest = Math.max(Number(log.style.getPropertyValue("--name-length")), ...lengths);
  log.style.setProperty("--name-length", String(Math.min(longest, MAX_ALIGNED_NAME)));
}

/** Fills the fields of the time range from the address, unless somebody is typing there. */
export function showTimeRange() {
  for (const field of document.querySelectorAll("input")) {
    const time = field.dataset.time ?? "";
    if (field.type !== "datetime-local" || shownTimes.get(field) === time) continue;

    shownTimes.set(field, time);
    if (field !== document.activeElement) field.value = localTime(time);
  }
}

/**
 * Returns a text such as `2027-01-31T12:00:00`, or an empty one for an invalid time.
 * @param {string} utc
 */
function localTime(utc) {
  const time = new Date(utc);
  const shifted = new Date(time.getTime() - time.getTimezoneOffset() * MINUTE_MS);
  return shifted.toJSON()?.split(".")[0] ?? "";
}

/**
 * A plain link would not carry the session.
 * @param {string} address
 * @param {string} name
 */
export async function download(address, name) {
  if (isDownloading) return;
  isDownloading = true;
  try {
    const href = URL.createObjectURL(await receive(address));
    Object.assign(document.createElement("a"), { href, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(href), MINUTE_MS);
    showNotice(`Downloaded ${name}`);
  } catch (error) {
    showNotice(reasonOf(error));
  }
  isDownloading = false;
}

/** @param {string} address */
async function receive(address) {
  showNotice("Downloading…");
  const response = await request(address);
  if (!response.ok || !response.body) throw new Error(await response.text());

  const reader = response.body.getReader();
  const parts = [];
  let bytes = 0;
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    parts.push(chunk.value);
    bytes += chunk.value.length;
    showNotice(`Downloading… ${(bytes / 2 ** 20).toFixed(1)} MiB`);
  }
  return new Blob(parts);
}
