//! Turns messages into lines, and writes many of them at once.

use std::collections::HashMap;
use std::io::{self, Write};

use anyhow::Result;
use clap::Args;
use proto::model::{ServiceId, Slot};
use proto::printable;
use proto::wire::list_tasks_request::Filters;
use proto::wire::{LogContext, LogMessage, LogStream};

use super::position;
use super::subscription::Print;
use crate::client::engine_api::short_id;
use crate::client::{Client, resolve};
use crate::units;

// The options that decide what stands before each line.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct LineFormat {
    /// Print the time of each line
    #[arg(short, long)]
    timestamps: bool,
    /// Do not print the task's name before each line
    #[arg(long)]
    raw: bool,
    /// Print ids instead of names
    #[arg(long)]
    no_resolve: bool,
    /// Leave the ids of tasks out of their names
    #[arg(long)]
    no_task_ids: bool,
    /// Do not shorten the ids of tasks
    #[arg(long)]
    no_trunc: bool,
    /// Print the labels and environment variables that the log driver's options select
    #[arg(long)]
    details: bool,
}

impl LineFormat {
    pub fn raw() -> Self {
        Self { raw: true, ..Self::default() }
    }

    fn name(self, context: &LogContext, service: &str, slot: Slot, hostname: &str) -> String {
        let LogContext { service_id, node_id, task_id: id, .. } = context;
        let slot = if slot == Slot(0) { String::new() } else { format!(".{}", slot.0) };

        let name = match (self.no_resolve, self.no_task_ids) {
            (true, true) => format!("{service_id}{slot}@{node_id}"),
            (true, false) => id.clone(),
            (false, true) => format!("{service}{slot}@{hostname}"),
            (false, false) => {
                format!("{service}{slot}.{}@{hostname}", if self.no_trunc { id } else { short_id(id) })
            }
        };
        printable::line(&name).into_owned()
    }
}

pub struct Printer {
    format: LineFormat,
    services: Vec<ServiceId>,
    /// The names of the tasks, by their ids.
    names: HashMap<String, String>,
    hostnames: HashMap<String, String>,
    /// The lines that are not written yet. They belong to one stream, so that the order holds if both go to one file.
    buffer: Vec<u8>,
    is_stderr: bool,
    /// A message gets no line break that it lacks.
    is_verbatim: bool,
}

impl Printer {
    pub fn new(format: LineFormat, services: Vec<ServiceId>) -> Self {
        Self {
            format,
            services,
            names: HashMap::new(),
            hostnames: HashMap::new(),
            buffer: Vec::new(),
            is_stderr: false,
            is_verbatim: false,
        }
    }

    /// Prints the bytes of one task as it has written them.
    pub fn verbatim() -> Self {
        Self { is_verbatim: true, ..Self::new(LineFormat::raw(), Vec::new()) }
    }

    fn add_name(&mut self, context: &LogContext, service: &str, slot: Slot) {
        let hostname = self.hostnames.get(&context.node_id).map_or("", String::as_str);
        self.names.insert(context.task_id.clone(), self.format.name(context, service, slot, hostname));
    }
}

impl Print for Printer {
    async fn read_names(&mut self, client: &Client) -> Result<()> {
        if self.format.raw {
            return Ok(());
        }
        let service_ids = self.services.iter().map(ServiceId::to_string).collect();
        let filters = Filters { service_ids, ..Default::default() };
        let tasks = async {
            if self.services.is_empty() { Ok(Vec::new()) } else { resolve::tasks(client, filters).await }
        };
        let (nodes, tasks) = tokio::try_join!(resolve::nodes(client), tasks)?;
        self.hostnames = nodes.iter().map(|node| (node.id.to_string(), node.hostname().to_owned())).collect();

        // A task without a node has no output yet, and would keep a name without one.
        for (task, node) in tasks.iter().filter_map(|task| Some((task, task.node.as_ref()?))) {
            let context = LogContext {
                service_id: task.service.to_string(),
                node_id: node.to_string(),
                task_id: task.id.to_string(),
                former: None,
            };
            self.add_name(&context, &task.service_annotations.name, task.slot);
        }
        Ok(())
    }

    async fn name_new_sources(&mut self, client: &Client, messages: &[LogMessage]) {
        if self.format.raw {
            return;
        }
        for context in messages.iter().filter_map(|message| message.context.as_ref()) {
            if let Some(former) =
                context.former.as_ref().filter(|_| !self.names.contains_key(&context.task_id))
            {
                self.add_name(context, &former.service_name, Slot(former.slot));
            }
        }

        if messages.iter().all(|message| self.names.contains_key(task_id(message))) {
            return;
        }
        // If the managers do not answer, the lines have the ids of their tasks.
        if self.read_names(client).await.is_ok() {
            for id in messages.iter().map(task_id) {
                self.names.entry(id.into()).or_insert_with(|| id.into());
            }
        }
    }

    fn push(&mut self, message: &LogMessage) -> io::Result<()> {
        let is_stderr = message.stream() == LogStream::Stderr;
        if is_stderr != self.is_stderr {
            self.flush()?;
            self.is_stderr = is_stderr;
        }
        let line = &mut self.buffer;
        if self.format.timestamps {
            write!(line, "{} ", units::timestamp(position::time(message)))?;
        }
        if !self.format.raw {
            let id = task_id(message);
            line.extend_from_slice(self.names.get(id).map_or(id, String::as_str).as_bytes());
            line.extend_from_slice(b"    | ");
        }
        if self.format.details && !message.attrs.is_empty() {
            let mut pairs =
                Vec::from_iter(message.attrs.iter().map(|attr| format!("{}={}", attr.key, attr.value)));
            pairs.sort();
            write!(line, "{} ", printable::line(&pairs.join(",")))?;
        }
        line.extend_from_slice(&message.data);
        if !self.is_verbatim && !message.data.ends_with(b"\n") {
            line.push(b'\n');
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        let written = if self.is_stderr {
            io::stderr().write_all(&self.buffer)
        } else {
            io::stdout().write_all(&self.buffer)
        };
        self.buffer.clear();
        written
    }
}

fn task_id(message: &LogMessage) -> &str {
    message.context.as_ref().map_or("", |context| &context.task_id)
}

#[cfg(test)]
mod tests {
    use proto::wire::LogAttr;

    use super::*;

    #[test]
    fn the_details_stand_between_name_and_text() {
        let attr = |key: &str| LogAttr { key: key.into(), value: "1".into() };
        let message = LogMessage {
            context: Some(LogContext { task_id: "t1".into(), ..LogContext::default() }),
            data: b"text".into(),
            attrs: vec![attr("b"), attr("a")],
            ..LogMessage::default()
        };
        let line = |format| {
            let mut printer = Printer::new(format, vec!["s1".into()]);
            printer.names.insert("t1".into(), "web.1@h1".into());
            printer.push(&message).unwrap();
            String::from_utf8(printer.buffer).unwrap()
        };
        assert_eq!(line(LineFormat::default()), "web.1@h1    | text\n");
        assert_eq!(
            line(LineFormat { details: true, ..LineFormat::default() }),
            "web.1@h1    | a=1,b=1 text\n"
        );
        assert_eq!(line(LineFormat { raw: true, ..LineFormat::default() }), "text\n");
    }
}
