// Shows the terminal of a process in a task. The server emulates it, and sends its lines as HTML.

import { byId, merge, parse, showError } from "./dom.js";
import { attachKeyboard } from "./keyboard.js";
import { append } from "./logs.js";
import { authorization } from "./session.js";

/** The server refuses larger messages. */
const MAX_MESSAGE_BYTES = 16 * 1024;
const RULER_COLUMNS = 100;

/**
 * Returns once the terminal has closed.
 * @param {HTMLFormElement} form
 */
export async function openTerminal(form) {
  const socket = new WebSocket(`${location.origin.replace("http", "ws")}/terminal`);
  const closed = new Promise((resolve) => socket.addEventListener("close", resolve));
  const session = new AbortController();
  const modes = { hasApplicationCursor: false, hasBracketedPaste: false };
  let failure = "The connection to the manager has ended. The command may still run.";

  const hangUp = () => {
    failure = "";
    socket.close();
  };
  const departure = new MutationObserver(() => form.isConnected || hangUp());
  departure.observe(byId("app"), { childList: true });
  const resizing = new ResizeObserver(() => form.isConnected && socket.send(JSON.stringify(measure())));
  reset(form);

  socket.addEventListener("error", () => {
    failure = "The terminal has no connection. A proxy must pass on WebSockets, and keep the header Host.";
  });
  socket.addEventListener("open", () => {
    socket.send(JSON.stringify(opening(form)));
    resizing.observe(byId("terminal"));
    enableControls(form, true);
    byId("hang-up").addEventListener("click", hangUp, { signal: session.signal });
    attachKeyboard(modes, (keys) => sendKeys(socket, keys), session.signal);
  });
  socket.addEventListener("message", ({ data }) => {
    const { scrolled, screen, result, error, ...newModes } = JSON.parse(data);
    Object.assign(modes, newModes);
    if (!form.isConnected) return;
    if (screen) show(scrolled, screen);
    else failure = error ?? "";
    if (result) byId("result").replaceChildren(parse(result));
  });

  await closed;
  session.abort();
  departure.disconnect();
  resizing.disconnect();
  if (form.contains(document.activeElement)) form.querySelector("input")?.select();
  enableControls(form, false);
  if (failure) throw new Error(failure);
}

/** @param {HTMLFormElement} form */
function reset(form) {
  showError(form, "");
  for (const id of ["history", "screen", "result"]) byId(id).replaceChildren();
}

/**
 * @param {HTMLFormElement} form
 * @param {boolean} isOpen
 */
function enableControls(form, isOpen) {
  form.querySelector("button.primary")?.toggleAttribute("disabled", isOpen);
  for (const control of form.querySelectorAll("#hang-up, #keyboard")) control.toggleAttribute("disabled", !isOpen);
}

/**
 * A browser cannot add a header to a WebSocket, and an address must not have the token.
 * @param {HTMLFormElement} form
 */
function opening(form) {
  const fields = new FormData(form);
  const command = { shell: fields.get("shell"), line: fields.get("command") };
  return { authorization: authorization(), task: form.dataset.task, command, size: measure() };
}

/** Counts the characters that fit. */
function measure() {
  const terminal = byId("terminal");
  const ruler = Object.assign(document.createElement("p"), { className: "ruler" });
  ruler.textContent = "0".repeat(RULER_COLUMNS);
  terminal.prepend(ruler);
  const { width, height } = ruler.getBoundingClientRect();
  ruler.remove();

  const padding = 2 * Number.parseFloat(getComputedStyle(terminal).paddingLeft);
  const count = (/** @type {number} */ room, /** @type {number} */ size) => Math.max(0, Math.floor(room / size));
  return {
    rows: count(terminal.clientHeight - padding, height),
    columns: count(terminal.clientWidth - padding, width / RULER_COLUMNS),
  };
}

/**
 * @param {string} scrolled
 * @param {string} screen
 */
function show(scrolled, screen) {
  append(byId("history"), parse(scrolled), byId("terminal"));
  merge(byId("screen"), parse(screen));
}

/**
 * @param {WebSocket} socket
 * @param {string} keys
 */
function sendKeys(socket, keys) {
  const bytes = new TextEncoder().encode(keys);
  for (let start = 0; start < bytes.length; start += MAX_MESSAGE_BYTES) {
    socket.send(bytes.subarray(start, start + MAX_MESSAGE_BYTES));
  }
  byId("terminal").scrollTop = byId("terminal").scrollHeight;
}
