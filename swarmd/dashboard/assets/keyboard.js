// Turns keys and pasted text into the input of a terminal, as xterm encodes it.

import { byId } from "./dom.js";

/** @typedef {{ hasApplicationCursor: boolean, hasBracketedPaste: boolean }} Modes */

const ESC = "\x1b";
const CONTROLS = new Map(Object.entries({ Enter: "\r", Tab: "\t", Backspace: "\x7f", Escape: ESC }));
const CURSOR_LETTERS = new Map(
  Object.entries({ ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" }),
);
const FUNCTION_LETTERS = new Map(Object.entries({ F1: "P", F2: "Q", F3: "R", F4: "S" }));
const NUMBERS = new Map(
  Object.entries({ Insert: 2, Delete: 3, PageUp: 5, PageDown: 6, F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21 }),
);
const IS_MAC = navigator.platform.startsWith("Mac");

/**
 * @param {Modes} modes
 * @param {(keys: string) => void} send
 * @param {AbortSignal} signal Detaches the keyboard.
 */
export function attachKeyboard(modes, send, signal) {
  const terminal = byId("terminal");
  const field = /** @type {HTMLTextAreaElement} */ (byId("keyboard"));
  const focus = () => field.focus({ preventScroll: true });
  const sendTyped = () => {
    send(field.value.replaceAll("\n", "\r"));
    field.value = "";
  };

  /** @param {KeyboardEvent} event */
  function onKey(event) {
    // While the output has the focus, Ctrl+C copies from it.
    const isForOutput = event.ctrlKey || event.metaKey || ["Tab", "Shift"].includes(event.key);
    if (event.isComposing || (event.target !== field && isForOutput)) return;
    focus();

    const keys = encode(event, modes);
    if (!keys) return;
    event.preventDefault();
    send(keys);
  }

  /** @param {ClipboardEvent} event */
  function onPaste(event) {
    event.preventDefault();
    focus();
    // An escape character could end the brackets, and so run the rest.
    const text = (event.clipboardData?.getData("text") ?? "").replaceAll(ESC, "").replace(/\r?\n/g, "\r");
    send(modes.hasBracketedPaste ? `${ESC}[200~${text}${ESC}[201~` : text);
  }

  terminal.addEventListener("keydown", onKey, { signal });
  terminal.addEventListener("paste", onPaste, { signal });
  terminal.addEventListener("click", () => getSelection()?.toString() || focus(), { signal });
  field.addEventListener("input", (event) => Reflect.get(event, "isComposing") || sendTyped(), { signal });
  field.addEventListener("compositionend", sendTyped, { signal });
  focus();
}

/**
 * Returns nothing for text, which arrives in the field, and for the keys that the browser keeps.
 * @param {KeyboardEvent} event
 * @param {Modes} modes
 */
function encode(event, { hasApplicationCursor }) {
  const { key, shiftKey, altKey, ctrlKey, metaKey } = event;
  if (metaKey || event.getModifierState("AltGraph") || (shiftKey && ["Tab", "Insert"].includes(key))) return "";
  const modifiers = 1 + Number(shiftKey) + 2 * Number(altKey) + 4 * Number(ctrlKey);

  const letter = CURSOR_LETTERS.get(key) ?? FUNCTION_LETTERS.get(key);
  if (letter && modifiers > 1) return `${ESC}[1;${modifiers}${letter}`;
  if (letter) return `${ESC}${hasApplicationCursor || FUNCTION_LETTERS.has(key) ? "O" : "["}${letter}`;
  if (NUMBERS.has(key)) return `${ESC}[${NUMBERS.get(key)}${modifiers > 1 ? `;${modifiers}` : ""}~`;
  if (CONTROLS.has(key)) return `${altKey ? ESC : ""}${CONTROLS.get(key)}`;

  if (key.length !== 1 || ctrlKey === altKey) return "";
  // On a Mac, the Option key types characters.
  if (altKey) return IS_MAC ? "" : `${ESC}${key}`;
  const isForBrowser = (shiftKey && /[a-z]/i.test(key)) || (key === "v" && !IS_MAC);
  return /[ @-_a-z]/.test(key) && !isForBrowser ? String.fromCharCode(key.charCodeAt(0) % 32) : "";
}
