//! `ps`: lists containers.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use clap::Args;
use docker_json::answer::container::{self, Summary};
use serde_json::{Value, json};

use super::port::socket_address;
use crate::client::engine_api::{EngineApi, pairs, short_id};
use crate::filter::Filters;
use crate::output::format::{Column, ListFormat};
use crate::{image_name, units};

/// The last one is shown only with `--size`.
const COLUMNS: [Column; 8] = [
    ("CONTAINER ID", "ID"),
    ("IMAGE", "Image"),
    ("COMMAND", "Command"),
    ("CREATED", "RunningFor"),
    ("STATUS", "Status"),
    ("PORTS", "Ports"),
    ("NAMES", "Names"),
    ("SIZE", "Size"),
];
const COMMAND_WIDTH: usize = 20;

#[derive(Debug, Args)]
pub struct Ps {
    /// Also show stopped containers
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    filters: Filters,
    /// Show the containers that were created last, in any state
    #[arg(short = 'n', long, value_name = "N", allow_negative_numbers = true)]
    last: Option<i32>,
    /// Show the container that was created last, in any state
    #[arg(short, long)]
    latest: bool,
    /// Do not shorten ids, images and commands
    #[arg(long)]
    no_trunc: bool,
    /// Show the size of the files that each container has written
    #[arg(short, long)]
    size: bool,
    #[command(flatten)]
    format: ListFormat,
}

impl Ps {
    pub async fn run(mut self, api: &EngineApi) -> Result<()> {
        self.format.prefer_quiet();
        let limit = self.last.filter(|last| *last > 0).or(self.latest.then_some(1));
        let request = api.get(&["containers", "json"]).query("all", self.all).optional("limit", limit);
        let containers: Vec<Summary> =
            request.query("size", self.size).optional("filters", self.filters.parameter()).json().await?;
        let now = SystemTime::now();
        let rows = Vec::from_iter(containers.iter().map(|container| row(container, !self.no_trunc, now)));
        self.format.print(&COLUMNS[..COLUMNS.len() - usize::from(!self.size)], &rows)
    }
}

fn row(container: &Summary, is_short: bool, now: SystemTime) -> Value {
    let Summary { mut id, mut image, mut command, .. } = container.clone();
    let names = container.names.iter().filter_map(|name| name.strip_prefix('/'));
    // A link gives a container a further name, such as web/db.
    let names = Vec::from_iter(names.filter(|name| !is_short || !name.contains('/')));
    if is_short {
        id = short_id(&id).into();
        image =
            if image.starts_with("sha256:") { short_id(&image) } else { image_name::without_digest(&image) }
                .into();
        if command.chars().count() > COMMAND_WIDTH {
            command = command.chars().take(COMMAND_WIDTH - 1).chain(['…']).collect();
        }
    }
    let created = SystemTime::UNIX_EPOCH + Duration::from_secs(container.created);
    let mounts =
        container.mounts.iter().map(|mount| if mount.name.is_empty() { &*mount.source } else { &mount.name });
    let networks = container.network_settings.networks.keys().map(String::as_str);
    let [written, all] =
        [container.sizes.written, container.sizes.with_image].map(|bytes| bytes.map(units::size));
    json!({
        "ID": id,
        "Image": image,
        "Command": format!("{command:?}"),
        "CreatedAt": units::timestamp(created),
        "RunningFor": units::ago(created, now),
        "State": container.state,
        "Status": container.status,
        "Ports": ports(&container.ports).join(", "),
        "Names": names.join(","),
        "Size": written.zip(all).map(|(written, all)| format!("{written} (virtual {all})")).unwrap_or_default(),
        "Labels": pairs(&container.labels).join(","),
        "Mounts": Vec::from_iter(mounts).join(","),
        "Networks": Vec::from_iter(networks).join(","),
    })
}

/// A port in the order in which neighbours follow each other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Port {
    protocol: String,
    host_address: String,
    /// The published port minus that of the container; `None` if it is not published.
    offset: Option<i64>,
    number: i64,
}

/// Shows ports such as `0.0.0.0:8080->80/tcp`, and neighbours as one range.
fn ports(listed: &[container::Port]) -> Vec<String> {
    let read = |port: &container::Port| {
        let number = i64::from(port.private_port);
        let offset = (port.public_port != 0).then(|| i64::from(port.public_port) - number);
        Port { protocol: port.protocol.clone(), host_address: port.ip.clone(), offset, number }
    };
    let mut ports = Vec::from_iter(listed.iter().map(read));
    ports.sort();
    let are_neighbours = |a: &Port, b: &Port| {
        (&a.protocol, &a.host_address, a.offset, a.number + 1)
            == (&b.protocol, &b.host_address, b.offset, b.number)
    };
    let mut ranges = Vec::from_iter(ports.chunk_by(are_neighbours).map(|range| (&range[0], range.len())));
    ranges.sort_by_key(|(first, _)| first.number);
    let show = |(first, count): (&Port, usize)| {
        let numbers = |start: i64| match count {
            1 => start.to_string(),
            _ => format!("{start}-{}", start + count as i64 - 1),
        };
        let host = |offset: i64| socket_address(&first.host_address, &numbers(first.number + offset)) + "->";
        format!("{}{}/{}", first.offset.map(host).unwrap_or_default(), numbers(first.number), first.protocol)
    };
    ranges.into_iter().map(show).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbouring_ports_are_one_range() {
        let port = |ip: &str, public_port, private_port| container::Port {
            ip: ip.into(),
            public_port,
            private_port,
            protocol: "tcp".into(),
        };
        let exposed = container::Port { protocol: "udp".into(), ..port("", 0, 53) };
        let listed = [port("::", 8080, 80), port("0.0.0.0", 8081, 81), port("0.0.0.0", 8080, 80), exposed];
        assert_eq!(ports(&listed), ["53/udp", "0.0.0.0:8080-8081->80-81/tcp", "[::]:8080->80/tcp"]);
    }
}
