//! Drains a node, and makes it available again.

use proto::model::{Availability, Node, NodeSpec};
use proto::wire::{UpdateNodeRequest, Version};

use super::{Dialog, words};
use crate::address::Address;
use crate::api::{Api, Result};

#[derive(Clone, Copy)]
pub struct Action(Availability);

impl super::Action for Action {
    type Object = Node;
    const ALL: &[(Self, &str, &str)] = &[
        (Self(Availability::Active), "activate", "Activate"),
        (Self(Availability::Drain), "drain", "Drain"),
    ];

    fn target(node: &Node) -> [&str; 2] {
        ["nodes", node.id.as_str()]
    }

    fn dialog(self, node: &Node, _: &Address) -> Option<Dialog> {
        let (verb, effect) = match self.0 {
            Availability::Drain => (
                "Drain",
                "Its tasks stop, and start on other nodes. A task whose volume is here waits for this node, \
                 so move its volume first.",
            ),
            _ => ("Activate", "It gets new tasks again. Running tasks stay where they are."),
        };
        (node.spec.availability != self.0).then(|| Dialog {
            question: format!("{verb} {}?", node.name()),
            effect: effect.into(),
            command: words(&[
                "node",
                "update",
                "--availability",
                docker_json::node::availability(self.0),
                node.name(),
            ]),
            is_destructive: self.0 == Availability::Drain,
            ..Dialog::default()
        })
    }
}

impl Action {
    pub(super) async fn perform(self, api: &Api, id: &str) -> Result<String> {
        let node: Node = api.get(id).await?;
        let spec = NodeSpec { availability: self.0, ..node.spec.clone() };
        let request = UpdateNodeRequest {
            node_id: id.into(),
            node_version: Some(Version { index: node.meta.version }),
            spec: Some((&spec).into()),
        };
        api.control().update_node(request).await?;
        Ok(format!("The availability of {} is now {}.", node.name(), docker_json::node::availability(self.0)))
    }
}
