//! `node stats` and `service stats`: the resources in use, beside those that are reserved and the limits.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use proto::account::WhoAmIRequest;
use proto::model::Service;
use proto::stats::history_request::Subject;
use proto::stats::{HistoryRequest, Query, Resources, Usage};
use proto::units::{rounded, rounded_bytes};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client, resolve};
use crate::output::format::{Column, ListFormat};
use crate::units;

const MAX_HISTORY: Duration = Duration::from_secs(24 * 3600);
const NONE: &str = "-";

const COLUMNS: [Column; 12] = [
    ("TIME", "Time"),
    ("NAME", "Name"),
    ("TASKS", "Tasks"),
    ("CPUS", "CPUs"),
    ("RESERVED", "CPUsReserved"),
    ("LIMIT", "CPUsLimit"),
    ("MEMORY", "Memory"),
    ("RESERVED", "MemoryReserved"),
    ("LIMIT", "MemoryLimit"),
    ("NET IN", "NetIn"),
    ("NET OUT", "NetOut"),
    ("CONN/S", "Connections"),
];

#[derive(Debug, Args)]
pub struct Stats {
    /// Show the use over this time, up to 24h; beyond 15m as averages
    #[arg(long, value_name = "DURATION", value_parser = units::duration, requires = "names")]
    history: Option<Duration>,
    /// Output format: table, json (one object per line) or a template such as "{{.Usage.CPUs}}"
    #[arg(long, default_value = "table")]
    format: String,
    /// Show only these
    #[arg(value_name = "NAME")]
    names: Vec<String>,
}

#[derive(Clone)]
struct Row {
    subject: Subject,
    name: String,
    tasks: String,
    usage: Option<Usage>,
    /// Only nodes have one.
    capacity: Option<Resources>,
    reserved: Resources,
    limit: Resources,
}

impl Stats {
    pub async fn of_nodes(self, client: &Client) -> Result<()> {
        let mut query = Query::default();
        for name in &self.names {
            query.ids.push(resolve::node(client, name).await?.id.into());
        }
        let nodes = client.summaries().list_nodes(query).await.answer()?.nodes;
        let rows = nodes.into_iter().map(|node| Row {
            subject: Subject::NodeId(node.id),
            name: node.name,
            tasks: node.tasks.to_string(),
            usage: node.usage,
            capacity: node.capacity,
            reserved: node.reserved.unwrap_or_default(),
            limit: node.limit.unwrap_or_default(),
        });
        self.print(client, rows.collect()).await
    }

    pub async fn of_services(self, client: &Client) -> Result<()> {
        let query = query(client, &resolve::find_all(client, &self.names).await?).await?;
        let services = client.summaries().list_services(query).await.answer()?.services;
        let rows = services.into_iter().map(|service| Row {
            subject: Subject::ServiceId(service.id),
            name: service.name,
            tasks: service
                .tasks
                .map(|tasks| format!("{}/{}", tasks.healthy, tasks.total))
                .unwrap_or_default(),
            usage: service.usage,
            capacity: None,
            reserved: service.reserved.unwrap_or_default(),
            limit: service.limit.unwrap_or_default(),
        });
        self.print(client, rows.collect()).await
    }

    async fn print(&self, client: &Client, mut rows: Vec<Row>) -> Result<()> {
        rows.sort_by(|a, b| a.name.cmp(&b.name));
        let format = ListFormat::new(&self.format);
        let Some(period) = self.history else {
            return format.print(&COLUMNS[1..], &Vec::from_iter(rows.iter().map(Row::json)));
        };
        ensure!(period <= MAX_HISTORY, "--history {}: the managers keep 24h", proto::units::duration(period));
        let mut lines = Vec::new();
        for row in rows {
            let request = HistoryRequest {
                subject: Some(row.subject.clone()),
                period: Some(period.try_into()?),
                ..Default::default()
            };
            for point in client.summaries().get_history(request).await.answer()?.points {
                let mut line = Row { usage: point.usage, tasks: rounded(point.tasks), ..row.clone() }.json();
                line["Time"] =
                    prost_types::Timestamp { seconds: point.time.cast_signed(), nanos: 0 }.to_string().into();
                lines.push(line);
            }
        }
        // The history does not have the reservations and limits of its time.
        let columns = COLUMNS.into_iter().filter(|(title, _)| !["RESERVED", "LIMIT"].contains(title));
        format.print(&Vec::from_iter(columns), &lines)
    }
}

/// Selects these services, or all that the caller may see.
pub async fn query(client: &Client, services: &[Service]) -> Result<Query> {
    let grant = client.accounts().who_am_i(WhoAmIRequest {}).await.answer()?.grant.unwrap_or_default();
    Ok(Query {
        stack: grant.stack,
        more_stacks: grant.more_stacks,
        ids: services.iter().map(|service| service.id.to_string()).collect(),
        ..Query::default()
    })
}

impl Row {
    fn json(&self) -> Value {
        let used = |show: fn(Usage) -> String| self.usage.map_or_else(|| NONE.into(), show);
        let total = |show: fn(Resources) -> String| {
            self.capacity.map(|it| format!(" / {}", show(it))).unwrap_or_default()
        };
        let set =
            |amount: f32, show: fn(f32) -> String| if amount > 0.0 { show(amount) } else { NONE.into() };
        json!({
            "Name": self.name,
            "Tasks": self.tasks,
            "CPUs": used(|it| format!("{:.2}", it.cpus)) + &total(|it| rounded(it.cpus)),
            "CPUsReserved": set(self.reserved.cpus, rounded),
            "CPUsLimit": set(self.limit.cpus, rounded),
            "Memory": used(|it| rounded_bytes(it.memory_bytes)) + &total(|it| rounded_bytes(it.memory_bytes)),
            "MemoryReserved": set(self.reserved.memory_bytes, rounded_bytes),
            "MemoryLimit": set(self.limit.memory_bytes, rounded_bytes),
            "NetIn": used(|it| rounded_bytes(it.received_bytes) + "/s"),
            "NetOut": used(|it| rounded_bytes(it.sent_bytes) + "/s"),
            "Connections": used(|it| rounded(it.connections)),
            "Usage": self.usage.map(|it| json!({
                "CPUs": it.cpus,
                "MemoryBytes": it.memory_bytes as u64,
                "ReceivedBytes": it.received_bytes,
                "SentBytes": it.sent_bytes,
                "Connections": it.connections,
                "Requests": it.requests,
            })),
        })
    }
}
