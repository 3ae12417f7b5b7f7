//! The `notify` commands: the targets to which the leader sends the swarm's problems.

use std::io::{self, Read as _};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use proto::notify::{AddRequest, ListRequest, TargetKind, TargetRequest, TargetSummary};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client, idempotent, resolve};
use crate::input::text_file;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::note;
use crate::units;

/// More than the managers accept, so that they report a URL that is too long.
const MAX_INPUT_BYTES: u64 = 64 << 10;

const COLUMNS: [Column; 6] = [
    ("NAME", "Name"),
    ("TYPE", "Type"),
    ("DELAY", "Delay"),
    ("INTERVAL", "Interval"),
    ("QUEUED", "Queued"),
    ("ERROR", "Error"),
];

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Add a webhook, a mailbox or a heartbeat
    Add(Add),
    /// List the targets, without their URLs
    #[command(visible_alias = "list")]
    Ls(ListFormat),
    /// Send a test message, and fail unless the receiver accepts it
    Test(Names),
    /// Remove targets, with the messages that wait for them
    #[command(visible_alias = "remove")]
    Rm(Names),
}

#[derive(Debug, Args)]
pub struct Add {
    /// The kind of receiver [default: inferred from the URL, or else json]
    #[arg(long = "type", value_name = "TYPE", ignore_case = true, value_parser = kind())]
    kind: Option<TargetKind>,
    /// Time that a problem, or its end, must last before it is sent [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    delay: Option<Duration>,
    /// The time between two heartbeats [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    interval: Option<Duration>,
    /// The name of the target, with which the title of each message begins
    name: String,
    /// A webhook's URL, smtp://USER:PASSWORD@HOST?from=ADDRESS&to=ADDRESS, or - to read it from standard input
    url: String,
}

#[derive(Debug, Args)]
pub struct Names {
    /// The name of a target
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

fn kind() -> impl TypedValueParser<Value = TargetKind> {
    let find =
        |word: String| TargetKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(&word));
    PossibleValuesParser::new(TargetKind::ALL.map(TargetKind::name))
        .map(move |word| find(word).expect("clap has checked it"))
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Add(command) => command.run(client).await,
            Self::Ls(format) => {
                let targets = client.notifications().list(ListRequest {}).await.answer()?.targets;
                format.print(&COLUMNS, &Vec::from_iter(targets.iter().map(row)))
            }
            Self::Test(Names { names }) => {
                resolve::for_each(&names, async |name| test(client, name).await).await
            }
            Self::Rm(Names { names }) => {
                resolve::for_each(&names, async |name| remove(client, name).await).await
            }
        }
    }
}

impl Add {
    async fn run(self, client: &Client) -> Result<()> {
        let url = if self.url == "-" { read_url()? } else { self.url };
        let request = AddRequest {
            name: self.name,
            kind: self.kind.map(Into::into),
            delay: self.delay.map(TryInto::try_into).transpose()?,
            interval: self.interval.map(TryInto::try_into).transpose()?,
            url: text_file::trimmed(&url).into(),
        };
        let added = client.notifications().add(request).await.answer()?;

        let name = &added.name;
        try_println!("{name}")?;
        note(format_args!(
            "Its type is {}. Try it with \"swarmctl notify test {name}\".",
            added.kind().name()
        ));
        Ok(())
    }
}

fn read_url() -> Result<String> {
    let mut bytes = Vec::new();
    io::stdin().take(MAX_INPUT_BYTES).read_to_end(&mut bytes).context("cannot read standard input")?;
    text_file::decode(&bytes).map_err(|reason| anyhow!("cannot read the URL from standard input: {reason}"))
}

async fn test(client: &Client, name: &str) -> Result<()> {
    client.notifications().test(TargetRequest { name: name.into() }).await.answer().map(drop)
}

async fn remove(client: &Client, name: &str) -> Result<()> {
    let request = TargetRequest { name: name.into() };
    idempotent::remove(request, async |request| client.notifications().remove(request).await).await
}

fn row(target: &TargetSummary) -> Value {
    let period = target.period.and_then(|period| period.try_into().ok()).unwrap_or_default();
    let period = proto::units::duration(period);
    let is_heartbeat = target.kind() == TargetKind::Heartbeat;

    json!({
        "Name": target.name,
        "Type": target.kind().name(),
        "Delay": if is_heartbeat { "" } else { &period },
        "Interval": if is_heartbeat { &period } else { "" },
        "Queued": target.queued,
        "Error": target.error,
    })
}
