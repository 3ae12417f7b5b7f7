//! `stats`: shows the resources that containers use.
//!
//! The command asks for single samples and computes the load itself. A stream for each container would keep as many
//! connections open as the swarm has tasks.

mod sample;

use std::collections::{BTreeSet, HashMap};
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Args;
use docker_json::answer::container::Summary;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tokio::time::{MissedTickBehavior, interval, timeout};

use self::sample::Sample;
use crate::client::engine_api::{EngineApi, is_not_found, short_id};
use crate::client::resolve;
use crate::node_choice::PARALLELISM;
use crate::output::format::{Column, ListFormat};
use crate::output::warning::warn;

const PERIOD: Duration = Duration::from_secs(1);
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(10);
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[2J";
const CONTAINER_COLUMNS: [Column; 2] = [("CONTAINER ID", "ID"), ("NAME", "Name")];
const USAGE_COLUMNS: [Column; 6] = [
    ("CPU %", "CPUPerc"),
    ("MEM USAGE / LIMIT", "MemUsage"),
    ("MEM %", "MemPerc"),
    ("NET I/O", "NetIO"),
    ("BLOCK I/O", "BlockIO"),
    ("PIDS", "PIDs"),
];

#[derive(Debug, Args)]
pub struct Stats {
    /// Also show stopped containers
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    options: StatsOptions,
    /// Names or ids [default: all that run]
    #[arg(value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, Args)]
pub struct StatsOptions {
    /// Output format: table, json (one object per line) or a template such as "{{.CPUPerc}}"
    #[arg(long, default_value = "table", value_name = "FORMAT")]
    format: String,
    /// Print one sample and exit
    #[arg(long)]
    no_stream: bool,
    /// Do not shorten ids
    #[arg(long)]
    no_trunc: bool,
}

/// A container that has a row.
pub struct Subject {
    /// The error is the reason why its node cannot be asked.
    pub api: Result<EngineApi, String>,
    pub id: String,
    pub name: String,
    /// The node of a task.
    pub node: Option<String>,
}

/// The result of asking for each subject once.
#[derive(Default)]
struct Round {
    /// By the id of the container.
    samples: HashMap<String, Sample>,
    failures: BTreeSet<String>,
}

impl Stats {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let subject = |id: &str, name: &str| Subject {
            api: Ok(api.clone()),
            id: id.to_owned(),
            name: name.trim_start_matches('/').to_owned(),
            node: None,
        };
        let list = async || {
            if self.containers.is_empty() {
                let all: Vec<Summary> =
                    api.get(&["containers", "json"]).query("all", self.all).json().await?;
                return Ok(all
                    .iter()
                    .map(|it| subject(&it.id, it.names.first().unwrap_or(&it.id)))
                    .collect());
            }
            let mut subjects = Vec::new();
            for name in &self.containers {
                let container = api.inspect_container(name).await?;
                subjects.push(subject(&container.id, &container.name));
            }
            Ok(subjects)
        };
        self.options.show(&CONTAINER_COLUMNS, list).await
    }
}

impl StatsOptions {
    /// Prints a row for each subject that `list` returns, again and again. `names` are the columns before the figures.
    pub async fn show(&self, names: &[Column], list: impl AsyncFn() -> Result<Vec<Subject>>) -> Result<()> {
        let (format, columns) = (ListFormat::new(&self.format), [names, &USAGE_COLUMNS].concat());
        let redraws = !self.no_stream && self.format != "json" && io::stdout().is_terminal();
        let mut subjects = list().await?;
        let mut ticks = interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let mut before = Round { failures: BTreeSet::new(), ..Round::of(&subjects).await };
        loop {
            ticks.tick().await;
            let now = Round::of(&subjects).await;
            if redraws {
                io::stdout().write_all(CLEAR_SCREEN)?;
            }
            format.print(&columns, &Vec::from_iter(subjects.iter().map(|it| self.row(it, &before, &now))))?;
            if self.no_stream {
                return resolve::fail_with(&Vec::from_iter(now.failures));
            }
            now.failures
                .iter()
                .filter(|failure| redraws || !before.failures.contains(*failure))
                .for_each(warn);
            before = now;
            // A slot is without a task for a moment while that is replaced.
            subjects = list().await.unwrap_or(subjects);
        }
    }

    fn row(&self, subject: &Subject, before: &Round, now: &Round) -> Value {
        let mut row = sample::figures(now.samples.get(&subject.id), before.samples.get(&subject.id));
        row["ID"] = if self.no_trunc { subject.id.as_str() } else { short_id(&subject.id) }.into();
        row["Container"] = subject.id.as_str().into();
        row["Name"] = subject.name.as_str().into();
        if let Some(node) = &subject.node {
            row["Node"] = node.as_str().into();
        }
        row
    }
}

impl Round {
    async fn of(subjects: &[Subject]) -> Self {
        let asked = stream::iter(subjects).map(|subject| async move { (subject, subject.sample().await) });
        let (mut answers, mut round) = (asked.buffer_unordered(PARALLELISM), Self::default());
        while let Some((subject, answer)) = answers.next().await {
            match answer {
                Ok(sample) => round.samples.extend([(subject.id.clone(), sample)]),
                // The container has ended since it was listed.
                Err(error) if is_not_found(&error) => {}
                Err(error) => round.failures.extend([format!("{}: {error:#}", subject.describe())]),
            }
        }
        round
    }
}

impl Subject {
    async fn sample(&self) -> Result<Sample> {
        let api = self.api.as_ref().map_err(|reason| anyhow!("{reason}"))?;
        let request =
            api.get(&["containers", &self.id, "stats"]).query("stream", false).query("one-shot", true);
        let answer = timeout(SAMPLE_TIMEOUT, request.json()).await;
        Ok(Sample::read(&answer.map_err(|_| anyhow!("no answer within {SAMPLE_TIMEOUT:?}"))??))
    }

    fn describe(&self) -> String {
        let name = &self.name;
        self.node
            .as_ref()
            .map_or_else(|| format!("container {name}"), |node| format!("task {name} on node {node}"))
    }
}
