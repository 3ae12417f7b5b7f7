// Signs in through the swarm's OIDC provider. See docs/internals/oidc.md.

import { keepSession, textOf } from "./session.js";

/** Only this tab knows the verifier, so only it can finish the sign-in. */
const KEY = "sign-in";

export async function beginSignIn() {
  const { url, verifier } = JSON.parse(await post("begin", {}));
  sessionStorage.setItem(KEY, JSON.stringify({ verifier, page: location.href }));
  location.assign(url);
}

/** If the provider has sent the browser back, this gets the session, and returns to the page that was wanted. */
export async function finishSignIn() {
  if (location.pathname !== "/oidc/callback") return;

  const query = location.search.slice(1);
  const { verifier = "", page = "/" } = JSON.parse(sessionStorage.getItem(KEY) ?? "{}");
  sessionStorage.removeItem(KEY);
  history.replaceState(null, "", page);

  keepSession(await post("finish", { verifier, query }));
}

/**
 * @param {string} step
 * @param {Record<string, string>} fields
 */
async function post(step, fields) {
  const body = new URLSearchParams({ ...fields, origin: location.origin });
  return textOf(await fetch(`/oidc/${step}`, { method: "POST", body }));
}
