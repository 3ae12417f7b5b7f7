// Keeps the document equal to the server's view of the address, and says so when it cannot.

import { byId, isUnanswered, merge, parse, reasonOf } from "./dom.js";
import { updateRegions } from "./regions.js";
import { addressOn, moveToAnotherManager, otherOrigins, request } from "./session.js";

const REFRESH_MS = 2000;
const TIMEOUT_MS = 8000;
/** A manager that only restarts is back sooner. */
const FAILURES_BEFORE_MOVING = 3;
/** Asking again would only fill the audit log. */
const FINAL_STATUSES = [400, 401, 403];

let pending = new AbortController();
let timer = 0;
let failures = 0;
let hasLoaded = false;

/**
 * @param {URL | string} address
 * @param {"pushState" | "replaceState"} [how]
 */
export async function navigate(address, how = "pushState") {
  const before = new URL(location.href);
  history[how](null, "", address);
  document.body.classList.add("navigating");
  await refresh();
  const page = new URLSearchParams(location.search).get("page");
  if (location.pathname !== before.pathname) document.getElementById("main")?.focus({ preventScroll: true });
  if (location.pathname !== before.pathname || page !== before.searchParams.get("page")) scrollTo(0, 0);
}

/** Loads the view now, and then regularly while the tab is visible. */
export async function refresh() {
  clearTimeout(timer);
  pending.abort();
  pending = new AbortController();
  if (document.hidden && hasLoaded) return updateRegions();
  const { signal } = pending;
  let isFinal = false;
  try {
    isFinal = FINAL_STATUSES.includes(await load(AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)])));
  } catch (error) {
    if (signal.aborted) return;
    showFailure(error);
  }
  document.body.classList.remove("navigating");
  if (!isFinal) timer = setTimeout(refresh, REFRESH_MS);
}

/** @param {AbortSignal} signal */
async function load(signal) {
  const response = await request(`/view${location.pathname}${location.search}`, { signal });
  const text = await response.text();
  const isPage = response.status < 500 && response.headers.get("Content-Type")?.startsWith("text/html");
  if (!isPage) throw new Error(text);
  const next = parse(text);
  const dialog = next.querySelector("dialog");
  // Outside of its row, a dialog keeps its input when the rows move.
  if (dialog) next.append(dialog);
  // Closing a dialog returns the focus to the button that has opened it. Removing it would not.
  if (!dialog) document.querySelector("dialog")?.close();
  const section = currentSection();
  merge(byId("app"), next);
  if (currentSection() !== section) currentSection()?.scrollIntoView({ block: "nearest", inline: "center" });
  document.title = `${document.querySelector("h1")?.textContent} · swarmd`;
  byId("connection").replaceChildren();
  openDialog();
  updateRegions({ restartStreams: failures > 0 });
  failures = 0;
  hasLoaded = true;
  return response.status;
}

/** On a small screen, the navigation scrolls. */
function currentSection() {
  return document.querySelector(".sidebar [aria-current]");
}

function openDialog() {
  const dialog = document.querySelector("dialog");
  if (!dialog || dialog.open) return;
  dialog.showModal();
  if (document.activeElement instanceof HTMLInputElement) document.activeElement.select();
}

/** @param {unknown} error */
function showFailure(error) {
  const message = `${reasonOf(error)}. What you see may be out of date. Trying again…`;
  if (byId("connection").firstChild?.textContent !== message) {
    byId("connection").replaceChildren(message, ...otherOrigins().map(moveButton));
  }
  failures += 1;
  if (failures >= FAILURES_BEFORE_MOVING && isUnanswered(error)) moveToAnotherManager();
}

/** @param {string} origin */
function moveButton(origin) {
  const button = document.createElement("button");
  button.textContent = `Use ${new URL(origin).hostname}`;
  button.addEventListener("click", () => location.replace(addressOn(origin)));
  return button;
}
