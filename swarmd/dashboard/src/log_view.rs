//! The part of the logs that an address asks for. The page, its stream and its download share these parameters.

use std::time::{Duration, SystemTime};

use prost_types::Timestamp;
use proto::log_pattern::Pattern;
use proto::stats::Incident;
use swarm_client::{shell_word, time};
use tonic::Status;

use crate::address::Address;
use crate::api::Result;

/// The time around an incident that its link shows.
const BEFORE_INCIDENT: Duration = Duration::from_secs(5 * 60);
const AFTER_INCIDENT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub enum Source<'a> {
    Stack(&'a str),
    Service(&'a str),
    Task { service: &'a str, id: &'a str },
    Route { name: &'a str, only_errors: bool },
}

#[derive(Clone, Copy)]
pub struct LogView<'a> {
    pub source: Source<'a>,
    pub search: &'a str,
    pub since: Option<SystemTime>,
    pub until: Option<SystemTime>,
}

impl<'a> LogView<'a> {
    pub const fn live(source: Source<'a>) -> Self {
        Self { source, search: "", since: None, until: None }
    }

    pub fn parse(address: &'a Address) -> Result<Self> {
        let source = match ["route", "service", "task", "stack"].map(|name| address.get(name)) {
            ["", "", _, stack] if !stack.is_empty() => Source::Stack(stack),
            ["", service, "", _] => Source::Service(service),
            ["", service, id, _] => Source::Task { service, id },
            [name, ..] => Source::Route { name, only_errors: !address.get("errors").is_empty() },
        };
        let time = |name| match address.get(name) {
            "" => Ok(None),
            text => time::parse(text)
                .map(Some)
                .map_err(|error| Status::invalid_argument(format!("{name} {error}"))),
        };
        Ok(Self { source, search: address.get("q"), since: time("since")?, until: time("until")? })
    }

    pub fn around(incident: &Incident, source: Source<'a>) -> Self {
        let time = incident.time.and_then(|time| SystemTime::try_from(Timestamp { nanos: 0, ..time }).ok());
        Self {
            since: time.and_then(|time| time.checked_sub(BEFORE_INCIDENT)),
            until: time.and_then(|time| time.checked_add(AFTER_INCIDENT)),
            ..Self::live(source)
        }
    }

    /// A view without a time range follows new lines.
    pub const fn is_live(&self) -> bool {
        self.since.is_none() && self.until.is_none()
    }

    /// The search as the nodes apply it. They cannot search requests, whose text is made here.
    pub fn pattern(&self) -> Result<Option<Pattern>> {
        let is_for_nodes = !self.search.is_empty() && !matches!(self.source, Source::Route { .. });
        let pattern = is_for_nodes.then(|| Pattern::of_plain_text(self.search)).transpose();
        pattern.map_err(|error| Status::invalid_argument(error.to_string()))
    }

    /// `area` is `logs`, `stream` or `download`.
    pub fn address(&self, area: &str) -> Address {
        let address = Address::new(&[area]).with("q", self.search);
        let address = self.range().fold(address, |address, (name, time)| address.with(name, &time));
        match self.source {
            Source::Stack(name) => address.with("stack", name),
            Source::Service(name) => address.with("service", name),
            Source::Task { service, id } => address.with("service", service).with("task", id),
            Source::Route { name, only_errors: false } => address.with("route", name),
            Source::Route { name, only_errors: true } => address.with("route", name).with("errors", "only"),
        }
    }

    /// The command that prints the same lines.
    pub fn command(&self) -> String {
        let (command, object) = match self.source {
            Source::Stack(name) => ("stack logs -t", name),
            Source::Service(name) | Source::Task { id: name, .. } => ("service logs -t", name),
            Source::Route { name, only_errors: false } => ("route logs", name),
            Source::Route { name, only_errors: true } => ("route logs --errors", name),
        };

        let mut words = vec![format!("swarmctl {command}")];
        words.extend(self.is_live().then(|| "-f".to_owned()));
        words.extend(self.range().map(|(name, time)| format!("--{name} {time}")));
        let pattern = self.pattern().ok().flatten();
        words.extend(pattern.as_ref().map(|pattern| format!("--grep {}", shell_word(pattern.as_str()))));
        words.push(shell_word(object));
        if pattern.is_none() && !self.search.is_empty() {
            words.push(format!("| grep -iFe {}", shell_word(self.search)));
        }
        words.join(" ")
    }

    pub fn file_name(&self) -> String {
        match self.source {
            Source::Stack(name) | Source::Service(name) | Source::Route { name, .. } => format!("{name}.log"),
            Source::Task { service, id } => format!("{service}.{id}.log"),
        }
    }

    fn range(&self) -> impl Iterator<Item = (&'static str, String)> {
        let ends = [("since", self.since), ("until", self.until)];
        ends.into_iter().filter_map(|(name, time)| Some((name, Timestamp::from(time?).to_string())))
    }
}
