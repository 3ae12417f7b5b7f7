//! Moves a volume, and promotes its standby.

use proto::account::Grant;
use proto::model::Volume;
use proto::operation::MoveRequest;
use proto::standby::{ListRequest, Listed, PromoteRequest};
use proto::stats::Query;
use tonic::Status;

use super::{Action, Dialog, Field, word_or_placeholder, words};
use crate::address::Address;
use crate::api::{Api, Result, missing};
use crate::parts::standbys;

const REFUSE_LOSS: &str = "Do not promote";
const ACCEPT_LOSS: &str = "Promote without them";

#[derive(Clone, Copy)]
pub struct Move;

impl Action for Move {
    type Object = Volume;
    const ALL: &[(Self, &str, &str)] = &[(Self, "move", "Move")];

    fn target(volume: &Volume) -> [&str; 2] {
        ["volumes", volume.id.as_str()]
    }

    fn dialog(self, volume: &Volume, input: &Address) -> Option<Dialog> {
        let node = input.get("value");
        let current = volume.current.as_ref().filter(|copy| copy.has_data)?;
        Some(Dialog {
            question: format!("Move {} away from {}", volume.id, current.hostname),
            effect: "Its services keep running during the copy, stop for the last changes, and start on the new node. \
                     Their other volumes move too.".into(),
            fields: vec![Field::text("value", "New node", node)],
            command: [words(&["volume", "move", volume.id.as_str()]), vec![word_or_placeholder(node, "node")]].concat(),
            is_destructive: true,
            ..Dialog::default()
        })
    }
}

impl Move {
    pub(super) async fn perform(api: &Api, volume: &str, node: &str) -> Result<String> {
        let query = Query { ids: vec![node.into()], limit: 2, ..Query::default() };
        let node_id = match &api.summaries().list_nodes(query).await?.into_inner().nodes[..] {
            [] => return Err(missing("node", node)),
            [found] => found.id.clone(),
            _ => {
                return Err(Status::invalid_argument(format!("several nodes are named {node}: enter an id")));
            }
        };

        let request = MoveRequest { volume: volume.into(), node_id, options: None };
        let mut started = api.operations().move_volume(request).await?.into_inner();
        if !started.operation_ids.is_empty() {
            started.notes.insert(0, format!("Moving {volume} to {node}."));
        }
        Ok(started.notes.join(" "))
    }
}

#[derive(Clone, Copy)]
pub struct Promote;

impl Action for Promote {
    type Object = Listed;
    const ALL: &[(Self, &str, &str)] = &[(Self, "promote", "Promote standby")];

    fn target(standby: &Listed) -> [&str; 2] {
        ["standbys", &standby.id]
    }

    fn dialog(self, standby: &Listed, input: &Address) -> Option<Dialog> {
        let choice = input.get("value");
        let Listed { volumes, source, node, .. } = standby;
        let age = standbys::age(standby)?;
        let mut command = vec!["volume", "promote", "--node", node];
        command.extend((choice == ACCEPT_LOSS).then_some("--force"));
        command.push(volumes.first()?);

        Some(Dialog {
            question: format!("Promote the standby on {node}?"),
            effect: format!(
                "The services of {} stop, and start on {node}. The standby lacks the writes of the last {age}, which \
                 {source} sends first.",
                volumes.join(", ")
            ),
            fields: vec![Field::choice(
                "value",
                "If these writes cannot be sent",
                vec![REFUSE_LOSS.into(), ACCEPT_LOSS.into()],
                choice,
            )],
            command: words(&command),
            is_destructive: true,
            ..Dialog::default()
        })
    }
}

impl Promote {
    /// Promotes exactly the standby whose age the dialog has shown.
    pub(super) async fn perform(api: &Api, id: &str, choice: &str) -> Result<String> {
        let Grant { stack, more_stacks, .. } = Grant::from(&api.user().await?.grant);
        let listed = api.standbys().list(ListRequest { stack, more_stacks }).await?.into_inner().standbys;
        let standby =
            listed.into_iter().find(|standby| standby.id == id).ok_or_else(|| missing("standby", id))?;

        let request = PromoteRequest {
            volume: standby.volumes.first().cloned().unwrap_or_default(),
            node: standby.node.clone(),
            accept_loss: choice == ACCEPT_LOSS,
        };
        let answer = api.standbys().promote(request).await?.into_inner();
        if answer.operation_id.is_empty() {
            return Err(Status::failed_precondition(format!("Nothing was promoted. {}", answer.loss)));
        }
        Ok(format!("Promoting the standby on {}. {} {}", standby.node, answer.loss, answer.advice)
            .trim_end()
            .into())
    }
}
