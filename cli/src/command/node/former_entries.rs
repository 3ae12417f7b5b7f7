//! Replaces the entries that a machine has left behind in the swarm, for `node add`.
//!
//! Invariant: an entry stays if it may belong to a clone that is merely down.

use anyhow::Result;
use proto::model::{Node, NodeSpec, NodeState};
use proto::wire::RemoveNodeRequest;

use super::spec;
use crate::client::{Answer as _, Client};
use crate::output::warning::{note, warn};

/// The certainty that an entry has belonged to a node's machine.
#[derive(Debug, PartialEq, Eq)]
enum Match {
    Certain,
    Possible,
    Unrelated,
}

pub async fn replace(swarm: &Client, node: &Node, entries: &[Node]) {
    let name = node.name();
    for entry in entries {
        let id = &entry.id;
        let command = format!("\"swarmctl node rm --force {id}\"");

        match compare(entry, node) {
            Match::Certain => match take_over(swarm, node, entry).await {
                Ok(()) => {
                    note(format_args!("{name} replaces its former entry {id}, with its labels and volumes"));
                }
                Err(error) => {
                    warn(format_args!("cannot replace the former entry of {name}: {error}; run {command}"));
                }
            },
            Match::Possible => warn(format_args!(
                "{name} may have been node {id} before: if that is the same machine, copy its labels, and run \
                 {command}, which deletes no data"
            )),
            Match::Unrelated => {}
        }
    }
}

fn compare(entry: &Node, node: &Node) -> Match {
    if entry.id == node.id || entry.status.state == NodeState::Ready {
        return Match::Unrelated;
    }

    let boot = |node: &Node| node.description.as_ref()?.machine().map(str::to_owned);
    let same_boot = boot(node).is_some() && boot(entry) == boot(node);
    let same_disk = node.disk().is_some() && entry.disk() == node.disk();
    let same_name = entry.hostname() == node.hostname();

    if same_disk && (same_boot || (same_name && entry.has_left())) {
        Match::Certain
    } else if same_disk || same_name {
        Match::Possible
    } else {
        Match::Unrelated
    }
}

/// The labels come first, so that an interruption cannot lose them.
async fn take_over(swarm: &Client, node: &Node, entry: &Node) -> Result<()> {
    let inherit_labels = |spec: &mut NodeSpec| {
        let mut labels = entry.spec.annotations.labels.to_map();
        labels.extend(spec.annotations.labels.to_map());
        spec.annotations.labels = labels.into();
        Ok(true)
    };
    spec::update(swarm, node.id.as_str(), inherit_labels).await?;

    let request = RemoveNodeRequest { node_id: entry.id.to_string(), force: true };
    swarm.control().remove_node(request).await.answer()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::model::{DISK_LABEL, MACHINE_LABEL, NodeDescription, Registration};

    use super::*;
    use crate::fixtures::worker;

    fn described(id: &str, [hostname, disk, boot]: [&str; 3]) -> Node {
        let mut description = NodeDescription { hostname: hostname.into(), ..NodeDescription::default() };
        description.engine.labels.insert(DISK_LABEL.into(), disk.into());
        description.engine.labels.insert(MACHINE_LABEL.into(), boot.into());
        Node { description: Some(description), ..worker(id) }
    }

    #[test]
    fn neither_a_name_nor_a_cloned_disk_proves_a_former_entry() {
        let node = described("new", ["h2", "disk", "boot"]);
        let cases = [
            (["h2", "disk", "boot"], NodeState::Down, Registration::None, Match::Certain),
            (["h2", "disk", "other"], NodeState::Down, Registration::Left, Match::Certain),
            (["h2", "disk", "other"], NodeState::Down, Registration::None, Match::Possible),
            (["h3", "disk", "other"], NodeState::Down, Registration::Left, Match::Possible),
            (["h2", "other", "other"], NodeState::Down, Registration::Left, Match::Possible),
            (["h3", "other", "other"], NodeState::Down, Registration::Left, Match::Unrelated),
            (["h2", "disk", "boot"], NodeState::Ready, Registration::None, Match::Unrelated),
        ];

        for (facts, state, registration, expected) in cases {
            let mut entry = described("old", facts);
            entry.status.state = state;
            entry.status.registration = registration.clone();
            assert_eq!(compare(&entry, &node), expected, "{facts:?} {registration:?}");
        }
    }
}
