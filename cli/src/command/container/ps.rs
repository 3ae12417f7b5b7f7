//! `ps`: lists containers.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};

use super::port::socket_address;
use crate::client::engine_api::{EngineApi, items, members, pairs, short_id};
use crate::filter::Filters;
use crate::output::format::{Column, ListFormat};
use crate::{image_name, units};
use go_template::text;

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
        let containers =
            request.query("size", self.size).optional("filters", self.filters.parameter()).json().await?;
        let now = SystemTime::now();
        let rows =
            Vec::from_iter(items(&containers).iter().map(|container| row(container, !self.no_trunc, now)));
        self.format.print(&COLUMNS[..COLUMNS.len() - usize::from(!self.size)], &rows)
    }
}

fn row(container: &Value, is_short: bool, now: SystemTime) -> Value {
    let [mut id, mut image, mut command] = ["Id", "Image", "Command"].map(|name| text(&container[name]));
    let names = items(&container["Names"]).iter().filter_map(|name| name.as_str()?.strip_prefix('/'));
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
    let created =
        SystemTime::UNIX_EPOCH + Duration::from_secs(container["Created"].as_u64().unwrap_or_default());
    let mounts = items(&container["Mounts"]).iter().map(|mount| match text(&mount["Name"]) {
        name if name.is_empty() => text(&mount["Source"]),
        name => name,
    });
    let networks = members(&container["NetworkSettings"]["Networks"]).map(|(name, _)| name.as_str());
    let [written, all] = ["SizeRw", "SizeRootFs"].map(|name| container[name].as_u64().map(units::size));
    json!({
        "ID": id,
        "Image": image,
        "Command": format!("{command:?}"),
        "CreatedAt": units::timestamp(created),
        "RunningFor": units::ago(created, now),
        "State": container["State"],
        "Status": container["Status"],
        "Ports": ports(items(&container["Ports"])).join(", "),
        "Names": names.join(","),
        "Size": written.zip(all).map(|(written, all)| format!("{written} (virtual {all})")).unwrap_or_default(),
        "Labels": pairs(&container["Labels"]).join(","),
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
fn ports(listed: &[Value]) -> Vec<String> {
    let read = |port: &Value| {
        let number = port["PrivatePort"].as_i64().unwrap_or_default();
        let offset = port["PublicPort"].as_i64().filter(|public| *public != 0).map(|public| public - number);
        Port { protocol: text(&port["Type"]), host_address: text(&port["IP"]), offset, number }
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
        let port = |address: &str, public: u16, private: u16| json!({ "IP": address, "PublicPort": public, "PrivatePort": private, "Type": "tcp" });
        let exposed = json!({ "PrivatePort": 53, "Type": "udp" });
        let listed = [port("::", 8080, 80), port("0.0.0.0", 8081, 81), port("0.0.0.0", 8080, 80), exposed];
        assert_eq!(ports(&listed), ["53/udp", "0.0.0.0:8080-8081->80-81/tcp", "[::]:8080->80/tcp"]);
    }
}
