// Shows the plan of a dialog before its action. A change to a field discards the plan.

import { parse } from "./dom.js";
import { privateFields, withFields } from "./forms.js";
import { request, textOf } from "./session.js";

/** @param {HTMLFormElement} form */
export function needsPlan(form) {
  return form.querySelector("[data-plan]:empty") !== null;
}

/** @param {HTMLFormElement} form */
export function discardPlan(form) {
  form.querySelector("[data-plan]")?.replaceChildren();
}

/** @param {HTMLFormElement} form */
export async function showPlan(form) {
  const region = /** @type {HTMLElement} */ (form.querySelector("[data-plan]"));
  const progress = Object.assign(document.createElement("p"), { className: "loading" });
  progress.textContent = "Reading the project, and working out the changes";
  region.replaceChildren(progress);
  region.scrollIntoView({ block: "nearest" });

  try {
    const address = withFields(`${location.origin}${region.dataset.plan}`, form);
    const plan = await textOf(await request(address, { method: "POST", body: await privateFields(form) }));
    // If a field has changed meanwhile, this plan is for its earlier value.
    if (progress.isConnected) region.replaceChildren(parse(plan));
    region.scrollIntoView({ block: "start" });
  } finally {
    progress.remove();
  }
}
