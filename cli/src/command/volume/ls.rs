//! `volume ls`: lists the volumes of this machine, or those of nodes with their placements.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use clap::Args;
use docker_json::answer::volume::{List, Volume};
use go_template::text;
use proto::model::{NodeId, VolumePlacement};
use serde_json::{Value, json};

use super::placements::{self, Placements};
use crate::client::engine_api::{EngineApi, pairs};
use crate::client::{Client, resolve};
use crate::filter::Filters;
use crate::node_choice::{self, NodeChoice, READ_TIMEOUT};
use crate::output::format::{Column, ListFormat};

const FILTERS: [&str; 4] = ["dangling", "driver", "label", "name"];
/// The volumes of this machine have only the first two.
const COLUMNS: [Column; 4] =
    [("DRIVER", "Driver"), ("VOLUME NAME", "Name"), ("NODE", "Node"), ("PLACEMENT", "Placement")];

#[derive(Debug, Args)]
pub struct Ls {
    #[command(flatten)]
    filters: Filters,
    #[command(flatten)]
    format: ListFormat,
    #[command(flatten)]
    nodes: NodeChoice,
}

impl Ls {
    pub async fn run(self, client: &Client) -> Result<()> {
        if self.nodes.is_local() {
            return self.print(&COLUMNS[..2], self.list(client.engine()).await?);
        }
        // Otherwise each node would refuse the key.
        self.filters.conditions(&FILTERS)?;
        let nodes = self.nodes.nodes(client).await?;
        let names = BTreeMap::from_iter(nodes.iter().map(|node| (node.id.clone(), node.name().to_owned())));
        let mut placements = placements::list(client).await?;
        // A node may have got another name since.
        for placement in placements.values_mut() {
            if let Some(name) = names.get(&placement.node) {
                placement.hostname.clone_from(name);
            }
        }
        let answers = node_choice::ask(client, nodes, READ_TIMEOUT, async |api| self.list(api).await).await;
        let mut rows = Vec::new();
        for (node, listed) in answers.received {
            rows.extend(listed.into_iter().map(|row| on_node(row, &node.id, node.name())));
        }
        if self.filters.parameter().is_none() && !self.format.is_quiet() {
            let is_chosen =
                |placement: &&VolumePlacement| self.nodes.is_all() || names.contains_key(&placement.node);
            let missing = without_volume(placements.values().filter(is_chosen), &rows);
            rows.extend(missing);
        }
        add_placements(&mut rows, &placements);
        self.print(&COLUMNS, rows)?;
        resolve::fail_with(&answers.failures)
    }

    async fn list(&self, api: &EngineApi) -> Result<Vec<Value>> {
        let answer: List = api.get(&["volumes"]).optional("filters", self.filters.parameter()).json().await?;
        Ok(answer.volumes.iter().map(row).collect())
    }

    /// The nodes of one name keep their order.
    fn print(&self, columns: &[Column], mut rows: Vec<Value>) -> Result<()> {
        rows.sort_by_cached_key(|row| text(&row["Name"]));
        self.format.print_with_id("Name", columns, &rows)
    }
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

/// Returns a row for each placement whose node has not listed the volume: a task may wait for it all the same.
fn without_volume<'a>(placements: impl Iterator<Item = &'a VolumePlacement>, rows: &[Value]) -> Vec<Value> {
    let listed = BTreeSet::from_iter(rows.iter().map(|row| (row["Name"].as_str(), row["NodeID"].as_str())));
    let missing = placements.filter(|it| !listed.contains(&(Some(it.id.as_str()), Some(it.node.as_str()))));
    missing
        .map(|it| {
            on_node(
                row(&Volume { name: it.id.to_string(), driver: "-".into(), ..Volume::default() }),
                &it.node,
                &it.hostname,
            )
        })
        .collect()
}

fn add_placements(rows: &mut [Value], placements: &Placements) {
    for row in rows {
        let placement = row["Name"].as_str().and_then(|name| placements.get(name));
        row["Placement"] = placement.map_or("", |placement| &placement.hostname).into();
    }
}

#[cfg(test)]
mod tests {
    use proto::model::Meta;

    use super::*;

    #[test]
    fn each_placement_is_shown() {
        let placement = |name: &str, node: &str| {
            let (id, hostname) = (name.into(), node.to_uppercase());
            let (meta, node) = (Meta::default(), node.into());
            (name.into(), VolumePlacement { id, meta, node, hostname, is_created: true })
        };
        let placements = Placements::from([placement("db-1", "a"), placement("db-2", "b")]);
        let volume = |name: &str| {
            on_node(
                row(&Volume { name: name.into(), driver: "local".into(), ..Volume::default() }),
                &"a".into(),
                "A",
            )
        };
        let mut rows = vec![volume("db-1"), volume("db-2"), volume("other")];
        let missing = without_volume(placements.values(), &rows);
        rows.extend(missing);
        add_placements(&mut rows, &placements);
        let lines =
            Vec::from_iter(rows.iter().map(|row| COLUMNS.map(|(_, field)| text(&row[field])).join(" ")));
        assert_eq!(lines, ["local db-1 A A", "local db-2 A B", "local other A ", "- db-2 B B"]);
    }
}
