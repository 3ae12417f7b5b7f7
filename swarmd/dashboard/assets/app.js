// Starts the dashboard: takes the login out of a link, and shows the view of the address.

import { attachControls, restoreTheme } from "./controls.js";
import { reasonOf, showError } from "./dom.js";
import { openLink } from "./session.js";
import { refresh } from "./view.js";

async function start() {
  const error = await openLink().catch(reasonOf);
  await refresh();
  if (error) showError(document.querySelector("form.login"), error);
}

restoreTheme();
attachControls();
addEventListener("popstate", start);
document.addEventListener("visibilitychange", () => refresh());
await start();
