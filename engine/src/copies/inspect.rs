//! Reports the live data and the side copies of this node.

use proto::copy::{Inspected, LiveData};
use proto::with_causes;

use super::group::Group;
use super::store::Stored;
use super::{Copies, Error, Job, VolumeRef};
use crate::runtime::containerd::DataUser;

#[derive(Default)]
pub struct Inspection {
    pub volumes: Vec<VolumeRef>,
    /// Lists the side copies of all other volumes too.
    pub all_side_copies: bool,
    /// Walks the files for their size.
    pub measure: bool,
}

impl Copies {
    pub async fn inspect(&self, inspection: Inspection, job: &Job) -> Result<Inspected, Error> {
        let job = job.clone();
        self.on_thread(move |copies| {
            let Inspection { volumes, all_side_copies, measure } = inspection;
            copies.store.expire_outgoing();

            let mut stored = copies.store.list();
            stored.retain(|stored| all_side_copies || volumes.contains(&stored.copy().volume));
            let describe = if measure { Stored::measured_state } else { Stored::state };

            let live = volumes.iter().map(|volume| copies.inspect_live(volume, measure.then_some(&job)));
            Ok(Inspected {
                volumes: live.collect::<Result<_, _>>()?,
                side_copies: stored.iter().map(describe).collect(),
            })
        })
        .await
    }

    fn inspect_live(&self, volume: &VolumeRef, measuring: Option<&Job>) -> Result<LiveData, Error> {
        let name = volume.name.clone();
        let group = match Group::locate(&self.runtime, [volume]) {
            Ok(group) => group,
            Err(error) => {
                let copy_refusal = with_causes(&error);
                return Ok(LiveData {
                    name,
                    swap_refusal: copy_refusal.clone(),
                    copy_refusal,
                    ..LiveData::default()
                });
            }
        };

        let live = &group.members[0];
        let usage = measuring.filter(|_| live.exists()).map(|job| tree_copy::measure(&live.files, job));
        Ok(LiveData {
            name,
            exists: live.exists(),
            is_empty: live.is_empty(),
            size_bytes: usage.transpose()?.map_or(0, |usage| usage.bytes),
            free_bytes: live.free_bytes()?,
            epoch: live.origin()?.epoch,
            containers: group.running_users()?.iter().map(DataUser::name).collect(),
            copy_refusal: String::new(),
            swap_refusal: live.check_swappable().err().map(|error| error.to_string()).unwrap_or_default(),
        })
    }
}
