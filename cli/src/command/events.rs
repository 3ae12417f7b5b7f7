//! `events`: prints what happens on this machine and in the swarm, as it happens.

use std::io::{self, Write as _};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use clap::Args;
use docker_json::answer::system::Event;
use serde_json::Value;

use crate::client::engine_api::{EngineApi, pairs};
use crate::filter::Filters;
use crate::output::format;
use crate::units;

#[derive(Debug, Args)]
pub struct Events {
    #[command(flatten)]
    filters: Filters,
    /// Output format: json, or a template such as "{{.Action}}" [default: text]
    #[arg(long)]
    format: Option<String>,
    /// Show events since this time: a time in RFC 3339, seconds since 1970, or a duration such as 10m
    #[arg(long, value_name = "TIME", value_parser = units::unix_time)]
    since: Option<String>,
    /// Stop at this time
    #[arg(long, value_name = "TIME", value_parser = units::unix_time)]
    until: Option<String>,
}

impl Events {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let template = self.format.as_deref().map(|text| if text == "json" { "{{json .}}" } else { text });
        let template = template.map(format::template).transpose()?;
        // Docker's clients get no events of tasks, which they do not know.
        let request = api.get(&["events"]).query("tasks", 1).optional("filters", self.filters.parameter());
        let events = request.optional("since", self.since).optional("until", self.until).send().await?;
        match template {
            Some(template) => {
                events
                    .for_each_line(|event: Value| Ok(writeln!(io::stdout(), "{}", template.render(&event)?)?))
                    .await
            }
            None => events.for_each_line(|event| Ok(try_println!("{}", line(&event))?)).await,
        }
    }
}

fn line(Event { kind, action, actor, time_nano, .. }: &Event) -> String {
    let time = units::timestamp(SystemTime::UNIX_EPOCH + Duration::from_nanos(*time_nano));
    match pairs(&actor.attributes).join(", ").as_str() {
        "" => format!("{time} {kind} {action} {}", actor.id),
        attributes => format!("{time} {kind} {action} {} ({attributes})", actor.id),
    }
}
