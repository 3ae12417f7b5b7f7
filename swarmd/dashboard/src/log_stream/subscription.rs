//! Subscribes to the logs of a view, names their tasks or nodes, and searches their lines.

use std::collections::HashMap;
use std::time::Duration;

use proto::log_pattern::Pattern;
use proto::long_lines::LongLines;
use proto::stats::Query;
use proto::wire::{
    AccessLogSelector, FormerTask, KeptLogSelector, LogContext, LogMessage, LogSelector,
    LogSubscriptionOptions, SubscribeLogsMessage, SubscribeLogsRequest,
};
use tonic::{Code, Status, Streaming};

use super::line::Line;
use crate::api::{Result, missing};
use crate::log_view::{LogView, Source};
use crate::visit::Visit;

/// A live view follows only so many tasks.
const MAX_TASKS_PER_SERVICE: u32 = 100;
const MAX_TASKS: u32 = 1000;
const MIN_PAST_LINES_PER_WRITER: usize = 5;
/// Limits a stream to 20,000 lines a second, so that a search in a flood of output cannot keep the manager busy.
const TIME_PER_LINE: Duration = Duration::from_micros(50);
const SHORT_ID_DIGITS: usize = 8;

#[derive(Clone, Copy)]
pub enum Extent {
    /// Some lines of all writers together, and then the new ones.
    Live { past_lines: usize },
    /// All lines in the view's time range that exist now.
    Range,
}

pub struct Subscription {
    writers: Writers,
    /// `None` after the end.
    batches: Option<Streaming<SubscribeLogsMessage>>,
    long_lines: LongLines,
    /// In lower case.
    search: String,
    pub omits_tasks: bool,
    /// Includes the lines that do not match.
    pub read_lines: u64,
    /// The nodes that have not sent the logs of their former tasks.
    silent_nodes: Vec<String>,
}

/// The tasks that write the lines, or the nodes that log the requests.
struct Writers {
    visit: Visit,
    names: HashMap<String, String>,
    /// The number of the selected services' tasks, even if not all their names have been read.
    total: usize,
}

impl Subscription {
    pub async fn open(visit: Visit, view: LogView<'_>, extent: Extent) -> Result<Self> {
        if view.since.zip(view.until).is_some_and(|(since, until)| since > until) {
            return Err(Status::invalid_argument("the time range ends before it begins"));
        }

        let mut writers = Writers { visit, names: HashMap::new(), total: 0 };
        let mut selector = writers.select(view.source).await?;
        let mut options = LogSubscriptionOptions {
            since: view.since.map(Into::into),
            until: view.until.map(Into::into),
            can_resubscribe: true,
            pattern: view.pattern()?.as_ref().map_or("", Pattern::as_str).into(),
            ..Default::default()
        };
        if matches!(extent, Extent::Range) {
            selector.kept = kept_logs(view.source);
        }

        if let Extent::Live { past_lines } = extent {
            let each = (past_lines / writers.names.len().max(1)).max(MIN_PAST_LINES_PER_WRITER);
            options.tail = -1 - each as i64;
            options.follow = true;
        }
        let omits_tasks = options.follow && writers.total > writers.names.len();
        if omits_tasks {
            selector =
                LogSelector { task_ids: writers.names.keys().cloned().collect(), ..Default::default() };
        }

        let subscribe = |selector| {
            let request = SubscribeLogsRequest { selector: Some(selector), options: Some(options.clone()) };
            swarm_client::logs::subscribe(writers.visit.api.transport(), request)
        };
        let batches = match (subscribe(selector.clone()).await, selector.kept) {
            // The managers have deleted the task.
            (Err(error), kept @ Some(_)) if error.code() == Code::NotFound => {
                subscribe(LogSelector { kept, ..Default::default() }).await?
            }
            (batches, _) => batches?,
        };
        Ok(Self {
            writers,
            batches: Some(batches),
            long_lines: LongLines::default(),
            search: view.search.to_lowercase(),
            omits_tasks,
            read_lines: 0,
            silent_nodes: Vec::new(),
        })
    }

    /// Returns the next lines that match. Nothing follows an error.
    pub async fn next(&mut self) -> Option<Result<Vec<Line>>> {
        let Some(mut batches) = self.batches.take() else {
            let names =
                Some(std::mem::take(&mut self.silent_nodes).join(", ")).filter(|names| !names.is_empty())?;
            let gap = format!("no answer from {names}: any logs of former tasks there are missing");
            return Some(Err(Status::unavailable(gap)));
        };
        let messages: Vec<LogMessage> = match batches.message().await {
            Ok(Some(batch)) => {
                self.batches = Some(batches);
                self.silent_nodes.extend(batch.silent_nodes);
                batch.messages.into_iter().filter_map(|part| self.long_lines.join(part)).collect()
            }
            Ok(None) => self.long_lines.rest().collect(),
            Err(error) => {
                self.silent_nodes.clear();
                return Some(Err(error));
            }
        };
        self.read_lines += messages.len() as u64;
        tokio::time::sleep(TIME_PER_LINE * messages.len() as u32).await;

        let mut lines = Vec::new();
        for mut message in messages {
            let context = message.context.take().unwrap_or_default();
            let writer = self.writers.name(&context).await;
            let line = if context.task_id.is_empty() {
                Line::of_request(&message, writer)
            } else {
                Some(Line::of_output(&message, writer))
            };
            lines.extend(line.filter(|line| line.contains(&self.search)));
        }
        Some(Ok(lines))
    }
}

fn kept_logs(source: Source<'_>) -> Option<KeptLogSelector> {
    let all = KeptLogSelector::default();
    match source {
        Source::Stack(name) => Some(KeptLogSelector { stack: name.into(), ..all }),
        Source::Service(name) => Some(KeptLogSelector { service_names: vec![name.into()], ..all }),
        Source::Task { id, .. } => Some(KeptLogSelector { ids: vec![id.into()], ..all }),
        Source::Route { .. } => None,
    }
}

impl Writers {
    async fn select(&mut self, source: Source<'_>) -> Result<LogSelector> {
        let services = match source {
            Source::Task { id, .. } => {
                return Ok(LogSelector { task_ids: vec![id.into()], ..Default::default() });
            }
            Source::Route { name, only_errors } => {
                self.read_nodes(Query { limit: MAX_TASKS, ..Query::default() }).await?;
                let requests =
                    AccessLogSelector { routes: vec![name.into()], only_errors, ..Default::default() };
                return Ok(LogSelector { access_log: Some(requests), ..Default::default() });
            }
            Source::Service(name) => vec![self.visit.service(name).await?],
            Source::Stack(name) => {
                let query = Query { stack: name.into(), limit: MAX_TASKS, ..Query::default() };
                let services = self.visit.api.summaries().list_services(query).await?.into_inner().services;
                if services.is_empty() {
                    return Err(missing("stack", name));
                }
                services
            }
        };

        let limit = (MAX_TASKS / services.len() as u32).min(MAX_TASKS_PER_SERVICE);
        for service in &services {
            let tasks = self.read_tasks(&service.id, limit).await?;
            self.total += tasks as usize;
        }
        Ok(LogSelector {
            service_ids: services.into_iter().map(|service| service.id).collect(),
            ..Default::default()
        })
    }

    /// A writer whose name cannot be read is shown by its id.
    async fn name(&mut self, context: &LogContext) -> String {
        if let Some(FormerTask { service_name, slot, .. }) = &context.former {
            return if *slot == 0 { service_name.clone() } else { format!("{service_name}.{slot}") };
        }

        let is_node = context.task_id.is_empty();
        let id = if is_node { &context.node_id } else { &context.task_id };

        if !self.names.contains_key(id) {
            self.names.insert(id.clone(), id.chars().take(SHORT_ID_DIGITS).collect());
            if is_node {
                let _ = self.read_nodes(self.visit.only(id)).await;
            } else {
                let _ = self.read_tasks(&context.service_id, MAX_TASKS).await;
            }
        }
        self.names[id].clone()
    }

    /// Returns the number of all the service's tasks.
    async fn read_tasks(&mut self, service: &str, limit: u32) -> Result<u32> {
        let query = Query { limit, ..self.visit.only(service) };
        let list = self.visit.api.summaries().list_tasks(query).await?.into_inner();
        self.names.extend(list.tasks.into_iter().map(|task| (task.id, task.name)));
        Ok(list.total)
    }

    async fn read_nodes(&mut self, query: Query) -> Result<()> {
        if self.visit.sees_nodes() {
            let list = self.visit.api.summaries().list_nodes(query).await?.into_inner();
            self.names.extend(list.nodes.into_iter().map(|node| (node.id, node.name)));
        }
        Ok(())
    }
}
