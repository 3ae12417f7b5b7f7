// Starts the dashboard: takes the login out of a link or a callback, and shows the view of the address.

import { attachControls, restoreTheme } from "./controls.js";
import { reasonOf, showError } from "./dom.js";
import { finishSignIn } from "./oidc.js";
import { openLink } from "./session.js";
import { refresh } from "./view.js";

async function start() {
  const error = await finishSignIn().then(openLink).catch(reasonOf);
  await refresh();
  if (error) showError(document.querySelector(".login"), error);
}

restoreTheme();
attachControls();
addEventListener("popstate", start);
document.addEventListener("visibilitychange", () => refresh());
await start();
