//! The disks of fake nodes. The content of a volume is the number of its writes.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use proto::copy::command::Kind;
use proto::copy::{
    Activation, Copied, CopyGroup, HistoryState, Inspected, LiveData, Point, Points, Retirement, Rewind,
    SetAside, SideCopyRef, SideCopyState, Thin, outcome,
};
use proto::model::{NodeId, VolumeName};
use proto::volume::{InventoryItem, Report};

#[derive(Default)]
pub struct Disks {
    pub live: BTreeMap<(NodeId, String), Data>,
    /// By node, volume and id.
    pub side: BTreeMap<(NodeId, String, String), Data>,
    /// The points of these side copies. The size of each is the number of its writes.
    histories: BTreeMap<(NodeId, String, String), Vec<Point>>,
    /// The writes that tasks have made to each volume, on any node.
    pub acknowledged: BTreeMap<VolumeName, u64>,
    /// An activation may take writes back.
    pub accepts_loss: bool,
    /// The room for side copies. A duplicate takes one byte for each write.
    pub free_bytes: Option<u64>,
    last_generation: u64,
    /// The instant of the latest refresh.
    history_time: Option<prost_types::Timestamp>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Data {
    pub writes: u64,
    generation: u64,
    epoch: u64,
    /// The writes that it lacks are given up once a task uses it.
    may_lack_writes: bool,
}

impl Disks {
    /// Fails the test if the node's data lacks an earlier write.
    pub fn write(&mut self, node: &NodeId, volume: &VolumeName) {
        let data = self.live.entry((node.clone(), volume.to_string())).or_default();
        let acknowledged = self.acknowledged.entry(volume.clone()).or_default();
        if std::mem::take(&mut data.may_lack_writes) {
            *acknowledged = data.writes;
        }
        assert_eq!(data.writes, *acknowledged, "a task on {node} has the wrong data of {volume}");

        data.writes += 1;
        *acknowledged += 1;
    }

    pub fn execute(&mut self, node: &NodeId, command: Kind) -> Option<outcome::Kind> {
        self.last_generation += 1;
        match command {
            Kind::Inspect(inspect) => {
                let volumes =
                    inspect.volumes.iter().map(|volume| self.describe(node, &volume.name)).collect();
                Some(outcome::Kind::Inspected(Inspected { volumes, side_copies: self.states(node) }))
            }
            Kind::Copy(copy) => Some(outcome::Kind::Copied(self.copy(node, &copy))),
            Kind::Activate(activate) => {
                activate.volumes.iter().for_each(|activation| self.activate(node, activation));
                Some(outcome::Kind::SetAside(SetAside { copies: self.states(node) }))
            }
            Kind::Retire(retire) => {
                retire.volumes.iter().for_each(|retirement| self.retire(node, retirement));
                Some(outcome::Kind::SetAside(SetAside { copies: self.states(node) }))
            }
            Kind::Receive(receive) => {
                // A refresh sees its instant a little after its start.
                let start = receive.history_time.and_then(|time| SystemTime::try_from(time).ok());
                self.history_time = start.map(|start| (start + Duration::from_micros(100)).into());
                None
            }
            Kind::Thin(thin) => {
                self.add_point(node, &thin);
                Some(outcome::Kind::History(HistoryState::default()))
            }
            Kind::ListPoints(list) => {
                let points = self.histories.get(&key(node, &list.copies[0])).cloned().unwrap_or_default();
                Some(outcome::Kind::Points(Points { points }))
            }
            Kind::Rewind(rewind) => {
                rewind.copies.iter().for_each(|copy| self.rewind(node, copy, &rewind));
                Some(outcome::Kind::Copied(Copied::default()))
            }
            Kind::Remove(remove) => {
                self.side.retain(|own, _| remove.copies.iter().all(|copy| key(node, copy) != *own));
                None
            }
            _ => None,
        }
    }

    /// Each write has taken one second, beginning in 1970.
    pub fn inventory(&self, node: &NodeId) -> Report {
        let item = |((_, name), data): (&(NodeId, String), &Data)| InventoryItem {
            name: name.clone(),
            is_empty: data.writes == 0,
            activation_epoch: data.epoch,
            last_write: Some((SystemTime::UNIX_EPOCH + Duration::from_secs(data.writes)).into()),
            ..InventoryItem::default()
        };
        let own = self.live.iter().filter(|((own, _), _)| own == node);
        Report { inventory: own.map(item).collect(), ..Report::default() }
    }

    fn describe(&self, node: &NodeId, name: &str) -> LiveData {
        let exists = self.live.contains_key(&(node.clone(), name.into()));
        LiveData {
            name: name.into(),
            exists,
            free_bytes: self.free_bytes.unwrap_or(u64::MAX),
            ..LiveData::default()
        }
    }

    pub fn states(&self, node: &NodeId) -> Vec<SideCopyState> {
        let mut states = Vec::new();
        for ((_, name, id), data) in self.side.iter().filter(|((own, ..), _)| own == node) {
            let volume = Some(proto::copy::VolumeRef { name: name.clone(), host_path: String::new() });
            let copy = Some(SideCopyRef { volume, id: id.clone() });
            let Data { generation, writes: duplicate_bytes, .. } = *data;
            states.push(SideCopyState { copy, generation, duplicate_bytes, ..SideCopyState::default() });
        }
        states
    }

    fn copy(&mut self, source: &NodeId, command: &CopyGroup) -> Copied {
        let target =
            command.peer.as_ref().map_or_else(|| source.clone(), |peer| peer.peer_id.as_str().into());
        let generation = self.last_generation;
        for copy in &command.copies {
            let data = self.live[&(source.clone(), copy.volume_name().into())];
            self.side.insert(key(&target, copy), Data { generation, ..data });
        }
        Copied { generation, ..Copied::default() }
    }

    /// A real node does this within each refresh, which this command follows.
    fn add_point(&mut self, node: &NodeId, thin: &Thin) {
        for copy in &thin.copies {
            let Some(data) = self.side.get(&key(node, copy)) else { continue };
            let points = self.histories.entry(key(node, copy)).or_default();
            let size_bytes = Some(data.writes);
            if points.last().is_none_or(|point| point.size_bytes != size_bytes) {
                points.push(Point {
                    number: self.last_generation,
                    taken_at: self.history_time,
                    size_bytes,
                    ..Point::default()
                });
            }
        }
    }

    fn rewind(&mut self, node: &NodeId, copy: &SideCopyRef, command: &Rewind) {
        let volume = if command.into_volume.is_empty() { copy.volume_name() } else { &command.into_volume };
        let into = (node.clone(), volume.to_owned(), command.into.clone());
        let points = self.histories.get(&key(node, copy)).cloned().unwrap_or_default();
        let mut data = Data { generation: self.last_generation, ..self.side[&key(node, copy)] };

        if command.point == 0 {
            self.histories.insert(into.clone(), points);
        } else {
            let point = points.iter().find(|point| point.number == command.point).unwrap();
            data = Data { writes: point.size_bytes.unwrap(), generation: point.number, ..data };
        }
        self.side.insert(into, data);
    }

    fn activate(&mut self, node: &NodeId, activation: &Activation) {
        let copy = activation.copy.as_ref().unwrap();
        let place = (node.clone(), copy.volume_name().to_owned());
        if self.live.get(&place).is_some_and(|live| live.generation == activation.generation) {
            return;
        }

        let data = self.side.remove(&key(node, copy)).expect("the side copy exists");
        self.histories.remove(&key(node, copy));
        assert_eq!(data.generation, activation.generation);
        let data = Data { epoch: activation.epoch, may_lack_writes: self.accepts_loss, ..data };
        if let Some(old) = self.live.insert(place, data) {
            assert_ne!(activation.set_aside_as, "", "the managers have lost track of data on {node}");
            self.set_aside(node, &SideCopyRef { id: activation.set_aside_as.clone(), ..copy.clone() }, old);
        }
    }

    fn retire(&mut self, node: &NodeId, retirement: &Retirement) {
        let copy = retirement.copy.as_ref().unwrap();
        let place = (node.clone(), copy.volume_name().to_owned());
        let is_due = self.live.get(&place).is_some_and(|live| live.epoch < retirement.epoch);
        if is_due && !self.side.contains_key(&key(node, copy)) {
            let old = self.live.remove(&place).unwrap();
            self.set_aside(node, copy, old);
        }
    }

    fn set_aside(&mut self, node: &NodeId, copy: &SideCopyRef, data: Data) {
        let overwritten =
            self.side.insert(key(node, copy), Data { generation: self.last_generation, ..data });
        assert!(overwritten.is_none());
    }
}

fn key(node: &NodeId, copy: &SideCopyRef) -> (NodeId, String, String) {
    (node.clone(), copy.volume_name().into(), copy.id.clone())
}
