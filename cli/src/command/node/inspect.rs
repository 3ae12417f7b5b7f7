//! `node inspect`: prints nodes as JSON, or as a page for people.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use docker_json::capitalized;
use docker_json::node::{availability, state};
use proto::model::{Node, NodeDescription};

use crate::client::consistency::ReadOptions;
use crate::client::{Client, resolve};
use crate::output::format::PrettyFormat;
use crate::output::pretty::{Page, binary_size};
use crate::units;

#[derive(Debug, Args)]
pub struct Inspect {
    #[command(flatten)]
    format: PrettyFormat,
    #[command(flatten)]
    read_options: ReadOptions,
    /// Names or ids; "self" is this node
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

impl Inspect {
    pub async fn run(self, client: &Client) -> Result<()> {
        let client = &client.for_reads(self.read_options);
        let mut nodes = Vec::new();
        for name in &self.nodes {
            nodes.push(resolve::node(client, name).await?);
        }
        self.format.print(&nodes, docker_json::node::inspect, page)
    }
}

fn page(node: &Node) -> Page {
    let mut page = Page::new(24);
    page.field("ID", &node.id);
    page.field("Name", &node.spec.annotations.name);
    page.labels("Labels", " - ", &node.spec.annotations.labels);
    page.field("Hostname", node.hostname());
    page.field("Joined at", units::timestamp(node.meta.created_at));
    page.section("Status", |page| {
        page.field(" State", capitalized(state(node.status.state)));
        page.field(" Message", &node.status.message);
        page.field(" Availability", capitalized(availability(node.spec.availability)));
        page.field(" Address", &node.status.addr);
    });
    page.section("Conditions", |page| {
        for condition in node.conditions().to_show() {
            let advice = format!("The node {}: {}", condition.cause(), condition.remedy());
            page.field(&format!(" {}", condition.name()), advice);
        }
    });
    if let Some(manager) = &node.manager {
        page.section("Manager Status", |page| {
            page.field(" Address", &manager.addr);
            page.field(" Raft Status", format_args!("{:?}", manager.reachability));
            page.field(" Leader", if manager.leader { "Yes" } else { "No" });
            page.optional(" Lag", manager.lag);
        });
    }
    if let Some(description) = &node.description {
        describe(&mut page, description);
    }
    page
}

fn describe(page: &mut Page, description: &NodeDescription) {
    page.section("Platform", |page| {
        page.field(" Operating System", &description.platform.os);
        page.field(" Architecture", &description.platform.architecture);
    });
    page.section("Resources", |page| {
        page.field(" CPUs", description.nano_cpus as f64 / 1e9);
        page.field(" Memory", binary_size(description.memory_bytes));
        page.words(" Generic resources", &description.generic_resources);
    });
    let mut plugins: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (kind, name) in &description.engine.plugins {
        plugins.entry(kind).or_default().push(name);
    }
    page.section("Plugins", |page| {
        for (kind, names) in &plugins {
            page.field(&format!(" {kind}"), names.join(", "));
        }
    });
    page.field("Engine Version", &description.engine.version);
    page.labels("Engine Labels", " - ", &description.engine.labels);
}
