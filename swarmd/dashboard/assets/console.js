// Runs a command in a task, shows its output as it comes, and stops it.

import { byId, parse, showError } from "./dom.js";
import { privateFields, withFields } from "./forms.js";
import { append } from "./logs.js";
import { linesOf, request, textOf } from "./session.js";

/** @param {HTMLFormElement} form */
export async function runCommand(form) {
  const transcript = byId("transcript");
  const stop = byId("stop");
  showError(form, "");

  // A browser has only a few connections to a site, so a page that was left gives its own back.
  const connection = new AbortController();
  const departure = new MutationObserver(() => form.isConnected || connection.abort());
  departure.observe(byId("app"), { childList: true });

  try {
    const options = { method: "POST", body: await privateFields(form), signal: connection.signal };
    const response = await request(withFields(form.action, form), options);
    form.querySelector("input")?.select();
    transcript.scrollTop = transcript.scrollHeight;

    for await (const lines of linesOf(response)) {
      const output = parse(lines.join(""));
      const address = output.querySelector("[data-stop]")?.getAttribute("data-stop");
      if (address) Object.assign(stop, { value: address, disabled: false });
      append(transcript, output);
      for (const outdated of transcript.querySelectorAll(".partial:not(:last-child)")) outdated.remove();
    }
  } finally {
    departure.disconnect();
    Object.assign(stop, { textContent: "Stop", disabled: true });
  }
}

/** The first click asks the command to end, and the second one kills it. */
export async function stopCommand() {
  const stop = byId("stop");
  const signal = stop.textContent === "Stop" ? "TERM" : "KILL";
  stop.textContent = "Kill";
  await textOf(await request(`${stop.getAttribute("value")}?signal=${signal}`, { method: "POST" }));
}
