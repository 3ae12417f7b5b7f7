// The session with the managers. See docs/internals/dashboard.md for why it is no cookie.

const KEY = "session";
const PROBE_TIMEOUT_MS = 2000;

/**
 * Sends a request with the session, and forgets a session that has ended.
 * @param {string} path
 * @param {RequestInit} [options]
 */
export async function request(path, options = {}) {
  const session = localStorage.getItem(KEY);
  const response = await fetch(path, { ...options, headers: session ? bearer(session) : {} });
  if (response.status === 401 && localStorage.getItem(KEY) === session) localStorage.removeItem(KEY);
  return response;
}

export function authorization() {
  return bearer(localStorage.getItem(KEY) ?? "").Authorization;
}

/**
 * Returns the text of a successful response, and throws that of any other.
 * @param {Response} response
 */
export async function textOf(response) {
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return text;
}

/**
 * Yields the complete lines of a successful response as they arrive, and throws the text of any other.
 * @param {Response} response
 */
export async function* linesOf(response) {
  if (!response.ok || !response.body) throw new Error(await response.text());

  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let unread = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (unread + chunk.value).split("\n");
    unread = lines.pop() ?? "";
    yield lines;
  }
}

/**
 * @param {string} token
 * @param {string} refusal The message if the token is not valid.
 */
export async function logIn(token, refusal) {
  const response = await fetch("/session", { method: "POST", headers: bearer(token) });
  if (response.status === 401) throw new Error(refusal);
  keepSession(await textOf(response));
}

/** @param {string} session */
export function keepSession(session) {
  localStorage.setItem(KEY, session);
}

export async function logOut() {
  await request("/session", { method: "DELETE" }).finally(() => localStorage.removeItem(KEY));
}

/** Uses the token in the address, if there is one, and removes it from there. */
export async function openLink() {
  const fragment = new URLSearchParams(location.hash.slice(1));
  const [login, session] = [fragment.get("login"), fragment.get(KEY)];
  if (login || session) history.replaceState(null, "", location.pathname + location.search);
  if (session) keepSession(session);
  if (login) await logIn(login, "This link was used already, or has expired.");
}

/** Continues on another manager that answers. One whose certificate the browser does not trust fails the probe. */
export async function moveToAnotherManager() {
  const session = localStorage.getItem(KEY);
  const origin = await Promise.any(otherOrigins().map(probe)).catch(() => null);
  if (origin && session) location.replace(addressOn(origin));
}

export function otherOrigins() {
  return document.documentElement.dataset.otherOrigins?.split(" ").filter(Boolean) ?? [];
}

/**
 * The current view on another manager, with the session.
 * @param {string} origin
 */
export function addressOn(origin) {
  return `${origin}${location.pathname}${location.search}#${KEY}=${localStorage.getItem(KEY) ?? ""}`;
}

/** @param {string} origin */
async function probe(origin) {
  await fetch(`${origin}/assets/icon.svg`, { mode: "no-cors", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) });
  return origin;
}

/** @param {string} token */
function bearer(token) {
  return { Authorization: `Bearer ${encodeURIComponent(token.trim())}` };
}
