//! Applies the changes that another node sends to this node's side copies.

use proto::copy::Copied;

use super::group::Group;
use super::store::Generation;
use super::stream::BlockingStream;
use super::{Copies, Error, Job, ReceiveMode, SideCopyRef, Stream};

impl Copies {
    /// The sender must have the same volumes in the same order.
    pub async fn receive(
        &self,
        side_copies: Vec<SideCopyRef>,
        mode: ReceiveMode,
        stream: Box<dyn Stream>,
        job: &Job,
    ) -> Result<Copied, Error> {
        let job = job.child();
        let keys = side_copies.iter().map(SideCopyRef::key).collect();
        let claim = self.claims.take_for(keys, job.cancel.clone()).await;

        self.on_thread(move |copies| {
            let _claim = claim;
            let group = Group::locate(&copies.runtime, side_copies.iter().map(|copy| &copy.volume))?;
            let mut trees = Vec::new();
            for (copy, live) in side_copies.iter().zip(&group.members) {
                // A standby that could never become live would only feign protection.
                live.check_swappable()?;
                trees.extend(copies.store.ensure(copy, live)?.open()?);
            }

            let stream = BlockingStream::new(stream, job.cancel.clone());
            let generation = tree_copy::receive(stream, trees, mode, &job)?.and_then(Generation::of_tree);
            Ok(Copied {
                generation: generation.map_or(0, |generation| generation.number),
                taken_at: generation.map(|generation| generation.taken_at.into()),
                ..Copied::default()
            })
        })
        .await
    }
}
