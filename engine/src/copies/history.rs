//! Serves the history of a standby: thins it, lists its points, and rebuilds one of them. See
//! `docs/internals/standbys.md#history`.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use proto::copy::progress::Phase;
use proto::copy::{Copied, HistoryState, Point, Points};
use tree_copy::Retention;

use super::live::Live;
use super::store::{Generation, Stored};
use super::{Copies, Error, Job, SideCopyRef};

/// One volume of a rewind.
struct Source {
    stored: Stored,
    generation: Generation,
}

impl Copies {
    pub async fn thin(
        &self,
        side_copies: Vec<SideCopyRef>,
        retention: Retention,
        job: &Job,
    ) -> Result<HistoryState, Error> {
        let job = job.child();
        let keys = side_copies.iter().map(SideCopyRef::key).collect();
        let claim = self.claims.take_for(keys, job.cancel.clone()).await;

        self.on_thread(move |copies| {
            let _claim = claim;
            let mut trees = Vec::new();
            for copy in &side_copies {
                trees.extend(copies.store.find(copy)?.map(|mut stored| stored.open()).transpose()?);
            }

            let thinned = tree_copy::thin(trees.as_flattened(), &retention, &job)?;
            Ok(HistoryState {
                bytes: thinned.bytes,
                limit_bytes: thinned.limit_bytes,
                is_cut_short: thinned.is_cut_short,
                missing_bytes: thinned.missing_bytes,
            })
        })
        .await
    }

    /// Lists the points that the first copy has, with its figures. It disturbs no other command.
    pub async fn points(&self, side_copies: Vec<SideCopyRef>) -> Result<Points, Error> {
        self.on_thread(move |copies| {
            let points = copies.points_of(&side_copies)?;
            Ok(Points { points: points.iter().filter_map(describe).collect() })
        })
        .await
    }

    /// Makes side copies with the id `into` that show a point, or else the latest state with its history. A volume that
    /// was not in the group at that point gets its latest state.
    pub async fn rewind(
        &self,
        side_copies: Vec<SideCopyRef>,
        point: Option<NonZeroU64>,
        into: &str,
        job: &Job,
    ) -> Result<Copied, Error> {
        let target = |copy: &SideCopyRef| SideCopyRef::new(copy.volume.clone(), into.into());
        let targets = side_copies.iter().map(target).collect::<Result<Vec<_>, _>>()?;
        self.rewind_into(side_copies, point, targets, job).await
    }

    /// Like [`rewind`](Self::rewind), for a side copy of another volume, which gets no history.
    pub async fn extract(
        &self,
        copy: SideCopyRef,
        point: Option<NonZeroU64>,
        into: SideCopyRef,
        job: &Job,
    ) -> Result<Copied, Error> {
        self.rewind_into(vec![copy], point, vec![into], job).await
    }

    async fn rewind_into(
        &self,
        side_copies: Vec<SideCopyRef>,
        point: Option<NonZeroU64>,
        targets: Vec<SideCopyRef>,
        job: &Job,
    ) -> Result<Copied, Error> {
        let keys = BTreeSet::from_iter(side_copies.iter().chain(&targets).map(SideCopyRef::key));
        if keys.is_empty() || keys.len() < 2 * targets.len() {
            return Err(Error::Invalid("it names no copy, or one twice".into()));
        }

        let job = job.child();
        let claim = self.claims.take_for(keys, job.cancel.clone()).await;
        self.on_thread(move |copies| {
            let _claim = claim;
            job.enter(Phase::Copying);
            copies.renames.finish_pending()?;

            let generation = copies.rebuild(&side_copies, point, &targets, &job)?;
            let taken_at = Some(generation.taken_at.into());
            Ok(Copied { generation: generation.number, taken_at, ..Copied::default() })
        })
        .await
    }

    fn rebuild(
        &self,
        side_copies: &[SideCopyRef],
        point: Option<NonZeroU64>,
        targets: &[SideCopyRef],
        job: &Job,
    ) -> Result<Generation, Error> {
        let sources = side_copies.iter().map(|copy| self.source(copy)).collect::<Result<Vec<_>, _>>()?;
        let point = point.map(|number| self.point(side_copies, number.get())).transpose()?;
        let generation = match &point {
            Some(point) => Generation { number: point.number, taken_at: point.taken_at },
            None => common_generation(&sources)?,
        };

        for (index, (source, target)) in sources.into_iter().zip(targets).enumerate() {
            let number = point.as_ref().filter(|point| has_volume(point, index)).map(|point| point.number);
            self.rebuild_volume(source.stored, number, target, generation, job)?;
        }
        Ok(generation)
    }

    /// Keeps what an earlier attempt has finished.
    fn rebuild_volume(
        &self,
        mut source: Stored,
        point: Option<u64>,
        target: &SideCopyRef,
        generation: Generation,
        job: &Job,
    ) -> Result<(), Error> {
        if self.store.find(target)?.is_some_and(|stored| stored.state().generation == generation.number) {
            return Ok(());
        }
        self.store.remove(target)?;

        let live = Live::locate(self.runtime.volumes(), &target.volume)?;
        let mut trees = self.store.ensure(target, &live)?.open()?;
        let meter = job.meter();
        let rebuild =
            if source.copy().volume == target.volume { tree_copy::rewind } else { tree_copy::extract };
        let rebuilt = (source.open()?.iter().zip(&mut trees))
            .try_for_each(|(from, to)| rebuild(from, point, to, &generation.for_tree(), &meter));

        if rebuilt.is_err() {
            // No attempt resumes it, and it may have filled the disk.
            drop(trees);
            self.store.remove(target)?;
        }
        Ok(rebuilt?)
    }

    fn source(&self, copy: &SideCopyRef) -> Result<Source, Error> {
        let mut stored = self.store.find(copy)?.ok_or_else(|| copy.missing())?;
        Ok(Source { generation: stored.settle()?, stored })
    }

    fn point(&self, side_copies: &[SideCopyRef], number: u64) -> Result<tree_copy::Point, Error> {
        let point = self.points_of(side_copies)?.into_iter().find(|point| point.number == number);
        Ok(point.ok_or(tree_copy::Error::NoSuchPoint)?)
    }

    fn points_of(&self, side_copies: &[SideCopyRef]) -> Result<Vec<tree_copy::Point>, Error> {
        let mut folders = Vec::new();
        for copy in side_copies {
            folders.extend(self.store.tree_folders(copy)?);
        }
        Ok(tree_copy::points(&folders)?)
    }
}

fn common_generation(sources: &[Source]) -> Result<Generation, Error> {
    let generation = sources[0].generation;
    match sources.iter().find(|source| source.generation != generation) {
        Some(source) => Err(source.stored.copy().missing()),
        None => Ok(generation),
    }
}

/// Each volume has two trees.
fn has_volume(point: &tree_copy::Point, index: usize) -> bool {
    point.trees.chunks(2).nth(index).is_some_and(|trees| trees.iter().all(Option::is_some))
}

fn describe(point: &tree_copy::Point) -> Option<Point> {
    let files = point.trees.first()?.filter(|_| has_volume(point, 0))?;
    let absent = (0..point.trees.len() / 2).filter(|index| !has_volume(point, *index));
    Some(Point {
        number: point.number,
        taken_at: Some(point.taken_at.into()),
        size_bytes: files.size_bytes,
        written_bytes: files.written_bytes,
        absent: absent.map(|index| index as u32).collect(),
    })
}
