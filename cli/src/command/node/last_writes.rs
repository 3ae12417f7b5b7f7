//! Warns of the writes that only one node has, before a user gives up its machine.

use proto::model::{CopyPurpose, Expiry, Node, NodeId, NodeState, SideCopy, Volume};

use crate::command::volume::known::KnownVolumes;

pub fn warnings(volumes: &KnownVolumes, node: &Node) -> Vec<String> {
    let texts = volumes.values().filter_map(|known| warning(&known.volume, &node.id, node.status.state));
    texts.map(|text| format!("only node {} has {text}", node.name())).collect()
}

fn warning(volume: &Volume, node: &NodeId, state: NodeState) -> Option<String> {
    let name = &volume.id;
    if volume.has_standby() && volume.has_data_on(node) {
        let effect = match state {
            NodeState::Ready => "takes them to the standby, but only while the node is up and in the swarm",
            _ => "starts on the standby without them",
        };
        return Some(format!("the latest writes to {name}: \"swarmctl volume promote {name}\" {effect}"));
    }

    let is_undecided =
        |copy: &&SideCopy| copy.purpose == CopyPurpose::Diverged && copy.expiry == Expiry::Never;
    let copy = volume.side_copies.iter().filter(is_undecided).find(|copy| copy.node() == node)?;
    Some(format!("the diverged copy {} of {name}: see \"swarmctl status\" before you wipe its disk", copy.id))
}

#[cfg(test)]
mod tests {
    use proto::model::{VolumeCopy, VolumeKind};

    use super::*;

    #[test]
    fn only_the_source_of_a_standby_and_diverged_data_get_a_warning() {
        let on = |node: &str| VolumeCopy {
            node: node.into(),
            hostname: node.into(),
            disk: None,
            has_data: true,
            is_blank: false,
        };
        let text = |volume: &Volume, node: &str| warning(volume, &node.into(), NodeState::Ready);
        let mut volume =
            Volume { current: Some(on("source")), ..Volume::new("db".into(), VolumeKind::Named) };
        assert_eq!(text(&volume, "source"), None);

        volume.side_copies.push(SideCopy::at("a".into(), on("spare"), CopyPurpose::Standby));
        volume.side_copies.push(SideCopy::at("b".into(), on("old"), CopyPurpose::Diverged));
        assert!(text(&volume, "source").unwrap().contains("volume promote db"));
        assert!(text(&volume, "old").unwrap().contains("diverged copy b"));
        assert_eq!(text(&volume, "spare"), None);
    }
}
