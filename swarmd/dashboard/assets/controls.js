// Handles links, forms and keys. They change the address or send an action, and the server renders the result.

import { openTerminal } from "./console.js";
import { reasonOf, showError, showNotice } from "./dom.js";
import { privateFields, withFields } from "./forms.js";
import { download } from "./logs.js";
import { beginSignIn } from "./oidc.js";
import { discardPlan, needsPlan, showPlan } from "./plan.js";
import { logIn, logOut, request, textOf } from "./session.js";
import { navigate, refresh } from "./view.js";

const TYPING_PAUSE_MS = 150;

let typingTimer = 0;

export function attachControls() {
  document.addEventListener("click", onClick);
  document.addEventListener("input", onInput);
  document.addEventListener("submit", onSubmit);
  document.addEventListener("keydown", onKey);
  document.addEventListener("cancel", closeDialog, { capture: true });
}

export function restoreTheme() {
  document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "";
}

/** Choosing the system's theme follows the system again. */
function switchTheme() {
  const other = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  localStorage.setItem("theme", localStorage.getItem("theme") === other ? "" : other);
  restoreTheme();
}

/** @param {MouseEvent} event */
function onClick(event) {
  if (!(event.target instanceof Element) || event.ctrlKey || event.metaKey || event.shiftKey) return;
  const link = event.target.closest("a");
  const button = event.target.closest("button");
  const { command, download: address, name } = button?.dataset ?? {};
  if (link?.origin === location.origin && !link.hash) {
    event.preventDefault();
    clearTimeout(typingTimer);
    document.querySelector(".sidebar .expander")?.setAttribute("aria-expanded", "false");
    navigate(link.href, "cancel" in link.dataset ? "replaceState" : "pushState");
  } else if (address && name) {
    download(address, name);
  } else if (command === "expand") {
    button?.setAttribute("aria-expanded", String(button.ariaExpanded !== "true"));
  } else if (command === "theme") {
    switchTheme();
  } else if (command === "log-out") {
    logOut().finally(() => location.replace("/"));
  }
}

/** @param {Event} event */
function onInput({ target }) {
  const form = target instanceof Element ? target.closest("form") : null;
  if (!form || !("live" in form.dataset)) return;
  discardPlan(form);
  clearTimeout(typingTimer);
  typingTimer = setTimeout(() => navigate(withFields(location.href, form), "replaceState"), TYPING_PAUSE_MS);
}

/** @param {SubmitEvent} event */
async function onSubmit(event) {
  event.preventDefault();
  const form = event.target;
  if (!(form instanceof HTMLFormElement) || form.ariaBusy) return;
  clearTimeout(typingTimer);
  form.ariaBusy = "true";
  await submit(form).catch((error) => showError(form, reasonOf(error)));
  form.ariaBusy = null;
}

/** @param {HTMLFormElement} form */
async function submit(form) {
  switch (form.dataset.submit) {
    case "log-in":
      await logIn(String(new FormData(form).get("token")), "This token is unknown, revoked or expired.");
      return refresh();
    case "sign-in":
      return beginSignIn();
    case "run":
      return openTerminal(form);
    case "act":
      return act(form);
    case "reload":
      document.querySelector("[data-load]")?.remove();
      return navigate(withFields(location.href, form));
    default:
      return navigate(withFields(location.href, form), "replaceState");
  }
}

/** @param {HTMLFormElement} form */
async function act(form) {
  showError(form, "");
  if (needsPlan(form)) {
    // The last keys may not have reached the address, from which the next page is derived.
    await Promise.all([showPlan(form), navigate(withFields(location.href, form), "replaceState")]);
    return;
  }

  const response = await request(withFields(form.action, form), { method: "POST", body: await privateFields(form) });
  showNotice(await textOf(response));
  await (form.dataset.next ? navigate(form.dataset.next, "replaceState") : closeDialog());
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const search = document.querySelector("input[type=search]");
  const isTyping = event.target instanceof HTMLInputElement || event.target instanceof HTMLTextAreaElement;
  if (event.key !== "/" || isTyping || !(search instanceof HTMLInputElement)) return;
  event.preventDefault();
  search.focus();
}

async function closeDialog() {
  const cancel = document.querySelector("a[data-cancel]");
  clearTimeout(typingTimer);
  document.querySelector("dialog")?.close();
  if (cancel instanceof HTMLAnchorElement) await navigate(cancel.href, "replaceState");
}
