//! `volume ls`: lists the volumes of this machine, those of nodes with what the managers know, or those of a stack.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;

use anyhow::Result;
use clap::Args;
use docker_json::answer::volume::{List, Volume};
use go_template::text;
use proto::local::InfoRequest;
use proto::model::NodeId;
use proto::volume::ListRequest;
use serde_json::{Value, json};

use super::known::{self, Known, KnownVolumes};
use crate::client::engine_api::{EngineApi, pairs};
use crate::client::{Client, resolve};
use crate::filter::Filters;
use crate::node_choice::{self, NodeChoice, READ_TIMEOUT};
use crate::output::format::{Column, ListFormat};
use crate::output::warning::{note, warn};

const FILTERS: [&str; 4] = ["dangling", "driver", "label", "name"];
/// The volumes of this machine have only the first two, and on a manager the last two.
const COLUMNS: [Column; 9] = [
    ("DRIVER", "Driver"),
    ("VOLUME NAME", "Name"),
    ("NODE", "Node"),
    ("PLACEMENT", "Placement"),
    ("OWNER", "Owner"),
    ("SIZE", "Size"),
    ("USERS", "Users"),
    ("STANDBY", "Standby"),
    ("BACKUP", "Backup"),
];

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    nodes: NodeChoice,
    /// List the volumes and host paths of this stack, as the managers know them
    #[arg(long, value_name = "STACK", conflicts_with_all = ["node", "all_nodes", "filter"])]
    stack: Option<String>,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        if let Some(stack) = &self.stack {
            let known = known::list(
                client,
                ListRequest { stack: stack.clone(), measure: true, ..Default::default() },
            )
            .await?;
            let mut rows = Vec::from_iter(known.values().flat_map(recorded_rows));
            add_known(&mut rows, &known);
            return self.print(&COLUMNS[1..], rows);
        }
        if self.nodes.is_local() {
            return self.list_local(client).await;
        }

        // Otherwise each node would refuse the key.
        self.filters.conditions(&FILTERS)?;
        let nodes = self.nodes.nodes(client).await?;
        let chosen = BTreeSet::from_iter(nodes.iter().map(|node| node.id.to_string()));
        let known =
            known::list(client, ListRequest { measure: !self.format.is_quiet(), ..Default::default() })
                .await?;
        let answers = node_choice::ask(client, nodes, READ_TIMEOUT, async |api| self.list(api).await).await;
        let mut rows = Vec::new();
        for (node, listed) in answers.received {
            for warning in &listed.warnings {
                warn(format_args!("node {}: {warning}", node.name()));
            }
            rows.extend(listed.volumes.iter().map(|volume| on_node(row(volume), &node.id, node.name())));
        }
        if self.filters.parameter().is_none() && !self.format.is_quiet() {
            let mut missing = not_listed(&known, &rows);
            missing.retain(|row| self.nodes.is_all() || chosen.contains(&text(&row["NodeID"])));
            rows.extend(missing);
        }
        add_known(&mut rows, &known);
        self.print(&COLUMNS, rows)?;
        resolve::fail_with(&answers.failures)
    }

    async fn list_local(&self, client: &Client) -> Result<()> {
        let listed = self.list(client.engine()).await?;
        listed.warnings.iter().for_each(warn);
        let mut rows = Vec::from_iter(listed.volumes.iter().map(row));

        let of_manager = if self.format.is_quiet() { None } else { known_here(client).await };
        let Some((node, known)) = of_manager else { return self.print(&COLUMNS[..2], rows) };

        let per_node = per_node_records(&known);
        for row in &mut rows {
            add_protection(row, node.as_str(), &known, &per_node);
        }
        self.print(&[&COLUMNS[..2], &COLUMNS[7..]].concat(), rows)?;

        if std::io::stdout().is_terminal() {
            note(
                "These volumes are on this machine. --all-nodes lists the whole swarm's volumes, with owner, size and users.",
            );
        }
        Ok(())
    }

    async fn list(&self, api: &EngineApi) -> Result<List> {
        api.get(&["volumes"]).optional("filters", self.filters.parameter()).json().await
    }

    /// The nodes of one name keep their order.
    fn print(&self, columns: &[Column], mut rows: Vec<Value>) -> Result<()> {
        rows.sort_by_cached_key(|row| text(&row["Name"]));
        self.format.print_with_id("Name", columns, &rows)?;

        let has_copies = rows.iter().any(|row| row["Copies"].as_u64() > Some(0));
        if has_copies && std::io::stdout().is_terminal() && !self.format.is_quiet() {
            note("Nodes keep further copies of some volumes: see \"swarmctl volume copy ls\".");
        }
        Ok(())
    }
}

/// Returns this node's id and the swarm's volumes, if it is a manager that answers.
async fn known_here(client: &Client) -> Option<(NodeId, KnownVolumes)> {
    let info = client.node().info(InfoRequest::QUICK).await.ok()?.into_inner();
    if !info.control_available {
        return None;
    }
    Some((info.node_id.into(), known::list(client, ListRequest::default()).await.ok()?))
}

fn row(volume: &Volume) -> Value {
    json!({
        "Name": volume.name,
        "Driver": volume.driver,
        "Scope": volume.scope,
        "Mountpoint": volume.mountpoint,
        "Labels": volume.labels.as_ref().map(pairs).unwrap_or_default().join(","),
    })
}

fn on_node(mut row: Value, id: &NodeId, name: &str) -> Value {
    (row["Node"], row["NodeID"]) = (name.into(), id.as_str().into());
    row
}

/// One row for each copy, or one without a node if the volume has none.
fn recorded_rows(Known { volume, .. }: &Known) -> Vec<Value> {
    let bare =
        || row(&Volume { name: volume.id.local_name().into(), driver: "-".into(), ..Volume::default() });
    let mut nodes = BTreeSet::new();
    let places = volume.live_places().filter(|copy| nodes.insert(&copy.node));
    let rows = Vec::from_iter(places.map(|copy| on_node(bare(), &copy.node, &copy.hostname)));
    if rows.is_empty() { vec![on_node(bare(), &"".into(), "")] } else { rows }
}

/// Returns a row for each copy that its node has not listed, such as a host path: a task may wait for it all the same.
fn not_listed(known: &KnownVolumes, rows: &[Value]) -> Vec<Value> {
    let key = |row: &Value| (text(&row["Name"]), text(&row["NodeID"]));
    let listed = BTreeSet::from_iter(rows.iter().map(key));
    let recorded = known.values().flat_map(recorded_rows);
    recorded.filter(|row| row["NodeID"] != "" && !listed.contains(&key(row))).collect()
}

/// The records of the data that each node has for itself, by its name and the node's id.
type PerNode<'a> = BTreeMap<(&'a str, &'a str), &'a Known>;

fn per_node_records(known: &KnownVolumes) -> PerNode<'_> {
    let records = known.values().filter(|known| known.volume.id.is_per_node());
    records.filter_map(|it| Some(((it.volume.id.local_name(), it.volume.node()?.as_str()), it))).collect()
}

/// Only the copy on `node` counts, since another node may have other data under the same name.
fn add_protection(row: &mut Value, node: &str, known: &KnownVolumes, per_node: &PerNode<'_>) {
    let name = text(&row["Name"]);
    let is_here = |known: &&Known| known.volume.node().is_some_and(|own| own.as_str() == node);
    let of_name = known
        .get(name.as_str())
        .filter(|known| node.is_empty() || is_here(known) || known.volume.is_excluded);

    let own = per_node.get(&(name.as_str(), node)).copied();
    let protected = of_name.filter(|known| known.volume.is_excluded).or(own).or(of_name);
    row["Standby"] = of_name.filter(is_here).map(Known::standby).unwrap_or_default().into();
    row["Backup"] = protected.map(Known::last_backup).unwrap_or_default().into();
}

fn add_known(rows: &mut [Value], known: &KnownVolumes) {
    let per_node = per_node_records(known);
    for row in rows {
        let node = text(&row["NodeID"]);
        add_protection(row, &node, known, &per_node);

        let known = row["Name"].as_str().and_then(|name| known.get(name));
        let current = known.and_then(|known| {
            let mut of_slots = known.volume.slot_copies.iter().map(|copy| &copy.place);
            known.volume.current.as_ref().or_else(|| of_slots.find(|copy| copy.node.as_str() == node))
        });
        let size = known.and_then(|known| known.sizes.get(row["NodeID"].as_str()?));

        row["Placement"] = current.map_or("", |copy| &copy.hostname).into();
        row["Owner"] = known.map_or("", Known::owner).into();
        row["Kind"] = known.map_or("", |known| known.volume.kind.name()).into();
        row["Size"] = size.map(ToString::to_string).unwrap_or_default().into();
        row["Users"] = known.map(|known| known.users.join(",")).unwrap_or_default().into();
        row["Copies"] = known.map_or(0, |known| known.volume.side_copies.len()).into();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::model::{self, VolumeCopy, VolumeKind};
    use proto::volume::Size;

    use super::*;

    fn placed(name: &str, node: &str) -> Known {
        let hostname = node.to_uppercase();
        let copy = VolumeCopy { node: node.into(), hostname, disk: None, has_data: true, is_blank: false };
        let new = model::Volume::new(name.into(), VolumeKind::Named);
        Known::bare(model::Volume { current: Some(copy), ..new })
    }

    /// Node `a` has the `listed` volumes.
    fn lines(listed: &[&str], known: Vec<Known>) -> Vec<String> {
        let known = KnownVolumes::from_iter(known.into_iter().map(|it| (it.volume.id.clone(), it)));
        let volume =
            |name: &&str| Volume { name: (*name).into(), driver: "local".into(), ..Volume::default() };
        let mut rows =
            Vec::from_iter(listed.iter().map(|name| on_node(row(&volume(name)), &"a".into(), "A")));

        rows.extend(not_listed(&known, &rows));
        add_known(&mut rows, &known);
        rows.iter().map(|row| COLUMNS.map(|(_, field)| text(&row[field])).join(",")).collect()
    }

    #[test]
    fn each_placement_is_shown() {
        let of_shop = |name, node: &str| {
            let mut known = placed(name, node);
            known.volume.owner = Some("shop".into());
            let sizes = [(node.into(), Size { bytes: 2048, is_lower_bound: false })].into();
            Known { users: vec!["db".into()], sizes, ..known }
        };

        let expected = [
            "local,db-1,A,A,shop,2 KiB,db,,",
            "local,db-2,A,B,shop,,db,,",
            "local,other,A,,,,,,",
            "-,db-2,B,B,shop,2 KiB,db,,",
        ];
        assert_eq!(
            lines(&["db-1", "db-2", "other"], vec![of_shop("db-1", "a"), of_shop("db-2", "b")]),
            expected
        );
    }

    #[test]
    fn only_the_protected_copy_shows_its_standby_and_its_backup() {
        let saved = |name, node| Known { backup_age: Some(Duration::from_hours(3)), ..placed(name, node) };
        let mut scratch = placed("scratch", "a");
        scratch.volume.is_excluded = true;
        let known = vec![
            Known { standby_nodes: vec!["C".into()], ..saved("db", "b") },
            saved("logs@A", "a"),
            scratch,
        ];

        let expected = [
            "local,db,A,B,,,,,",
            "local,logs,A,,,,,,3 hours ago",
            "local,scratch,A,A,,,,,excluded",
            "-,db,B,B,,,,C,3 hours ago",
        ];
        assert_eq!(lines(&["db", "logs", "scratch"], known), expected);
    }
}
