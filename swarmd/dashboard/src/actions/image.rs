//! Removes a name of the swarm's images, and prunes the images on a node.

use docker_json::answer::common::Pruned;
use proto::image::RemoveRequest;
use proto::model::{AccessRole, Grant};
use proto::stats::NodeSummary;

use super::{Action, Dialog, Field, with_warnings, words};
use crate::address::Address;
use crate::api::{Api, Result};
use crate::node_api::NodeApi;
use crate::parts::size;

const UNTAGGED: &str = "Only untagged images";
const ALL_UNUSED: &str = "All unused images";

#[derive(Clone, Copy)]
pub struct Remove;

impl Action for Remove {
    /// The image's name.
    type Object = String;
    const ALL: &[(Self, &str, &str)] = &[(Self, "remove", "Remove")];

    fn target(name: &String) -> [&str; 2] {
        ["images", name]
    }

    fn dialog(self, name: &String, _: &Address) -> Option<Dialog> {
        Some(Dialog {
            question: format!("Remove {name} from the swarm?"),
            effect:
                "The name then means the image in its registry again. The image itself stays as long as a \
                     service or a revision needs it."
                    .into(),
            command: words(&["image", "rm", "--swarm", name]),
            is_destructive: true,
            ..Dialog::default()
        })
    }

    fn is_offered_to(grant: &Grant) -> bool {
        grant.role == AccessRole::Admin
    }
}

impl Remove {
    pub(super) async fn perform(api: &Api, name: &str) -> Result<String> {
        api.images().remove(RemoveRequest { name: name.into() }).await?;
        Ok(format!("{name} is removed."))
    }
}

#[derive(Clone, Copy)]
pub struct Prune;

impl Action for Prune {
    type Object = NodeSummary;
    const ALL: &[(Self, &str, &str)] = &[(Self, "prune", "Prune images")];

    fn target(node: &NodeSummary) -> [&str; 2] {
        ["disks", &node.id]
    }

    fn dialog(self, node: &NodeSummary, input: &Address) -> Option<Dialog> {
        let choice = input.get("value");
        let mut command = words(&["image", "prune", "--node", &node.name]);
        let mut effect = "This deletes the images that have no tag and that no container uses.";
        if choice == ALL_UNUSED {
            command.push("--all".into());
            effect = "This deletes all images that no container uses. An image that was built or loaded on this \
                      node, and never pushed, is lost.";
        }

        // A new address makes the page measure again.
        let prunes = input.get("prunes").parse().unwrap_or(0_u8).wrapping_add(1);
        Some(Dialog {
            question: format!("Prune the images on {}?", node.name),
            effect: effect.into(),
            fields: vec![Field::choice("value", "Delete", vec![UNTAGGED.into(), ALL_UNUSED.into()], choice)],
            command,
            is_destructive: true,
            next: Some(Address::new(&["disks", &node.id]).with("prunes", &prunes.to_string())),
            ..Dialog::default()
        })
    }

    fn is_offered_to(grant: &Grant) -> bool {
        grant.role == AccessRole::Admin
    }
}

impl Prune {
    pub(super) async fn perform(api: &Api, node: &str, choice: &str) -> Result<String> {
        let filters = if choice == ALL_UNUSED { r#"{"dangling":["false"]}"# } else { "" };
        let request = Address::new(&["images", "prune"]).with("filters", filters);
        let pruned: Pruned = NodeApi::new(api, node).post(&request, None).await?;

        let result = if pruned.images.is_none_or(|images| images.is_empty()) {
            "There were no such images.".into()
        } else {
            format!("The prune has freed {}.", size(pruned.space_reclaimed.unwrap_or(0)))
        };
        Ok(with_warnings(result, &pruned.warnings))
    }
}
