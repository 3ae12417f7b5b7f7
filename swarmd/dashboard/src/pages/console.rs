//! The page on which a person runs commands in a task.

use maud::html;
use proto::model::{Slot, Task};
use proto::stats::Severity;
use tonic::Status;

use super::Page;
use crate::address::Address;
use crate::api::Result;
use crate::exec::{self, MAX_COMMAND_BYTES};
use crate::parts::badge;
use crate::visit::Visit;

pub async fn page(visit: &Visit, id: &str) -> Result<Page> {
    if !visit.user.grant.allows_exec() {
        return Err(Status::permission_denied(
            "running a command needs an admin, or an operator with --allow-exec",
        ));
    }

    let task: Task = visit.api.get(id).await?;
    let service = &task.service_annotations.name;
    let is_running = task.status.state.is_started() && !task.status.has_died();
    let title = match task.slot {
        Slot(0) => format!("Run a command in {service}"),
        Slot(slot) => format!("Run a command in {service}.{slot}"),
    };

    let tools = html! {
        (badge(if is_running { Severity::Healthy } else { Severity::Idle }, task.status.state.name()))
        div.tools {
            a.button href=(Address::new(&["services", service])) { "Service" }
            a.button href=(Address::new(&["logs"]).with("service", service).with("task", id)) { "Logs" }
        }
    };
    let body = html! {
        form.console data-submit="run" data-keep action=(Address::new(&["exec", id])) {
            div.tools {
                // A command never enters an address, so it stays out of the history, and no link can propose one.
                input name="command" data-private required maxlength=(MAX_COMMAND_BYTES) aria-label="Command" placeholder="df -h"
                    autocomplete="off" autocapitalize="off" spellcheck="false";
                select name="shell" aria-label="Shell" { option { "sh" } option { "bash" } option value="" { "No shell" } }
                button.primary { "Run" }
                button #stop type="button" data-command="stop" disabled { "Stop" }
            }
            p.muted { "The audit log records each command. A command gets no input, and keeps running if you leave." }
            p.error role="alert" {}
            div.card.log #transcript role="log" aria-label="Output" data-empty="Waiting for a command" tabindex="0" {}
            small { "The same on the command line: " code { (exec::swarmctl(id)) " COMMAND" } }
        }
    };
    Ok(Page { title, tools, body })
}
