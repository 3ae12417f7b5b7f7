//! The page on which a person opens a shell or runs a command in a task. `terminal` serves it.

use maud::{Markup, html};
use proto::model::{Slot, Task};
use proto::stats::Severity;
use tonic::Status;

use super::Page;
use crate::address::Address;
use crate::api::Result;
use crate::parts::badge;
use crate::terminal::MAX_COMMAND_BYTES;
use crate::visit::Visit;

pub async fn page(visit: &Visit, id: &str) -> Result<Page> {
    if !visit.user.grant.allows_exec() {
        return Err(Status::permission_denied("a terminal needs an admin, or an operator with --allow-exec"));
    }

    let task: Task = visit.api.get(id).await?;
    let service = &task.service_annotations.name;
    let is_running = task.status.state.is_started() && !task.status.has_died();
    let title = match task.slot {
        Slot(0) => format!("Terminal of {service}"),
        Slot(slot) => format!("Terminal of {service}.{slot}"),
    };

    let tools = html! {
        (badge(if is_running { Severity::Healthy } else { Severity::Idle }, task.status.state.name()))
        div.tools {
            a.button href=(Address::new(&["services", service])) { "Service" }
            a.button href=(Address::new(&["logs"]).with("service", service).with("task", id)) { "Logs" }
        }
    };
    Ok(Page { title, tools, body: console(&task) })
}

fn console(task: &Task) -> Markup {
    html! {
        form.console data-submit="run" data-keep data-task=(task.id) {
            div.tools {
                // A command never enters an address, so it stays out of the history, and no link can propose one.
                input name="command" maxlength=(MAX_COMMAND_BYTES) aria-label="Command"
                    placeholder="A command, or nothing for a shell" autocomplete="off" autocapitalize="off" spellcheck="false";
                select name="shell" aria-label="Shell" { option { "sh" } option { "bash" } option value="" { "No shell" } }
                button.primary { "Open" }
                button #hang-up type="button" disabled { "Hang up" }
            }
            p.muted #terminal-help {
                "The audit log records the command, but not what you type into it. Leaving the page hangs up. "
                "Shift+Tab leaves the terminal."
            }
            p.error role="alert" {}
            div.card.log #terminal role="region" aria-label="Terminal" tabindex="0" {
                div #history {}
                div #screen {}
                // Only a text field gets composed characters, and opens a phone's keyboard.
                textarea #keyboard aria-label="Keys for the terminal" aria-describedby="terminal-help" disabled
                    autocomplete="off" autocapitalize="off" autocorrect="off" spellcheck="false" {}
            }
            div.heading {
                small { "The same on the command line: " code { "swarmctl task exec -it " (task.id) " sh" } }
                p.tools #result role="status" {}
            }
        }
    }
}
