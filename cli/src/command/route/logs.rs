//! `route logs`: prints the access logs of all entry nodes, in the order of time.

use std::collections::HashMap;
use std::io::{self, BufWriter, Stdout, Write as _};

use access_log::Record;
use anyhow::Result;
use clap::{Args, ValueEnum};
use proto::capabilities::Capability;
use proto::printable;
use proto::stats::RouteSummary;
use proto::wire::{AccessLogSelector, LogMessage, LogSelector};

use super::selection::{Selected, Selection};
use crate::client::{Client, resolve};
use crate::command::service::logs::{LogRange, Print};
use crate::output::format::print_json;
use crate::output::warning::warn;

#[derive(Debug, Args)]
#[command(mut_arg("tail", |tail| tail.help("Number of requests to show from the end of each node's log, or \"all\"")))]
pub struct Logs {
    #[command(flatten)]
    range: LogRange,
    /// Only show responses with a status of 500 or more
    #[arg(long)]
    errors: bool,
    /// Output format; json has one object per line
    #[arg(long, value_enum, ignore_case = true, default_value = "text")]
    format: Format,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

impl Logs {
    pub async fn run(self, client: &Client) -> Result<()> {
        self.range.check()?;
        let Selected { routes, selector } = self.selection.resolve(client).await?;
        if !self.errors {
            warn_of_unlogged(&routes);
        }
        if self.range.follow {
            warn_of_old_nodes(client).await?;
        }

        let access_log = Some(AccessLogSelector { only_errors: self.errors, ..selector });
        let mut printer =
            Printer { format: self.format, nodes: HashMap::new(), out: BufWriter::new(io::stdout()) };
        self.range
            .print(client, LogSelector { access_log, ..LogSelector::default() }, None, &mut printer)
            .await
    }
}

fn warn_of_unlogged(routes: &[RouteSummary]) {
    let unlogged = Vec::from_iter(routes.iter().filter(|route| !route.is_logged()));
    let subject = match unlogged[..] {
        [] => return,
        [route] => format!("{} logs", route.location()),
        _ => format!("{} of these routes log", unlogged.len()),
    };
    warn(format!("{subject} only server errors: add the option \"log\" to see all requests"));
}

/// The managers name such nodes at the end of the output, which a follower never reaches.
async fn warn_of_old_nodes(client: &Client) -> Result<()> {
    let nodes = resolve::nodes(client).await?;
    for node in nodes.iter().filter(|node| node.can(Capability::Routes) && !node.stays_out_of_routes()) {
        if let Err(reason) = node.require(Capability::RouteTraffic) {
            warn(format!("the requests to node {} are missing: {reason}", node.name()));
        }
    }
    Ok(())
}

struct Printer {
    format: Format,
    /// The names of the nodes, by their ids.
    nodes: HashMap<String, String>,
    out: BufWriter<Stdout>,
}

impl Print for Printer {
    async fn read_names(&mut self, client: &Client) -> Result<()> {
        let nodes = resolve::nodes(client).await?;
        self.nodes.extend(nodes.iter().map(|node| (node.id.to_string(), node.name().to_owned())));
        Ok(())
    }

    async fn name_new_sources(&mut self, client: &Client, messages: &[LogMessage]) {
        for id in messages.iter().map(node_id) {
            if !self.nodes.contains_key(id) {
                // If the managers do not answer, the node keeps its id as its name.
                self.nodes.insert(id.into(), id.into());
                let _ = self.read_names(client).await;
            }
        }
    }

    fn push(&mut self, message: &LogMessage) -> io::Result<()> {
        let Some(record) = Record::from_line(&message.data) else { return Ok(()) };
        let node = self.nodes.get(node_id(message)).map_or("", String::as_str);

        match self.format {
            Format::Text => {
                writeln!(self.out, "{}", printable::line(&format!("{} {node} {record}", record.time)))
            }
            Format::Json => {
                let mut object = serde_json::to_value(record)?;
                object["node"] = node.into();
                print_json(&mut self.out, &object.to_string())
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn node_id(message: &LogMessage) -> &str {
    message.context.as_ref().map_or("", |context| &context.node_id)
}
