//! A session that brings the side copies of a group of trees up to date.
//!
//! Invariant: a generation is committed only after a last pass, or if the previous one still equals the trees.

use std::io::{Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::forecast::Prediction;
use super::member::{Member, Prepared, Source};
use super::remote::Remote;
use super::survey::{Phase, Survey};
use crate::error::{Error, Result};
use crate::progress::{Meter, Observer, Progress};
use crate::protocol::{Destination, Generation};
use crate::receive::{Group, Mode, SideCopy};
use crate::tree::walk::Usage;

const MAX_LIVE_PASSES: u32 = 8;

/// After a pass this short, another one gains nothing that anybody would notice.
const SHORT_PASS: Duration = Duration::from_millis(100);

/// The work of one or more passes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The entries of the trees at the latest pass, including the top folders.
    pub entries: u64,
    /// The contents of the trees at the latest pass, without holes.
    pub tree_bytes: u64,
    /// The entries that were created, changed or removed.
    pub changes: u64,
    pub read_bytes: u64,
    /// The contents that differed. Names and attributes do not count.
    pub sent_bytes: u64,
    pub passes: u32,
    pub duration: Duration,
}

impl Report {
    fn add(&mut self, later: &Self) {
        self.entries = later.entries;
        self.tree_bytes = later.tree_bytes;
        self.changes += later.changes;
        self.read_bytes += later.read_bytes;
        self.sent_bytes += later.sent_bytes;
        self.passes += later.passes;
        self.duration += later.duration;
    }
}

/// After an error, start a new session. It sends only what the copies still lack.
pub struct Sender {
    members: Vec<Member>,
    destination: Box<dyn Destination>,
    observer: Arc<dyn Observer>,
    /// The generation that all copies held at the start.
    previous: Option<Generation>,
    stage: Stage,
    total: Report,
    usage: Vec<Usage>,
}

enum Stage {
    /// No pass has run, or the latest one has failed.
    Incomplete,
    Sent(Phase),
    Captured(Pass),
}

/// A pass over all trees that has yet to be sent.
struct Pass {
    phase: Phase,
    trees: Vec<Prepared>,
    growth: Vec<u64>,
    progress: Progress,
    started: Instant,
}

impl Sender {
    /// Sends to [`receive`](crate::receive()), which must get the copies in the order of their sources.
    pub fn remote(
        sources: Vec<Source>,
        stream: impl Read + Write + Send + 'static,
        observer: Arc<dyn Observer>,
    ) -> Result<Self> {
        Self::start(sources, Box::new(Remote::new(Box::new(stream))), observer)
    }

    pub fn local(
        sources: Vec<Source>,
        copies: Vec<SideCopy>,
        mode: Mode,
        observer: Arc<dyn Observer>,
    ) -> Result<Self> {
        let trees: Vec<_> = copies.iter().map(SideCopy::data).collect();
        let mut sender = Self::start(sources, Box::new(Group::new(copies, mode)?), observer)?;
        sender.members.iter_mut().zip(&trees).for_each(|(member, tree)| member.share_with(tree));
        Ok(sender)
    }

    fn start(
        sources: Vec<Source>,
        mut destination: Box<dyn Destination>,
        observer: Arc<dyn Observer>,
    ) -> Result<Self> {
        let states = destination.hello(sources.len())?;
        let generations = states.iter().map(|state| state.as_ref()?.generation.clone());
        let previous =
            generations.reduce(|common, next| if common == next { common } else { None }).flatten();

        let mut meter = Meter::new(&*observer);
        let mut members = Vec::new();
        for (number, (source, state)) in sources.into_iter().zip(states).enumerate() {
            let revision = state.map(|state| state.revision);
            members.push(Member::open(number, source, revision, &mut *destination, &mut meter)?);
        }
        Ok(Self {
            members,
            destination,
            observer,
            previous,
            stage: Stage::Incomplete,
            total: Report::default(),
            usage: Vec::new(),
        })
    }

    /// Makes one pass while the trees are in use.
    pub fn pass(&mut self) -> Result<Report> {
        self.direct_pass(Phase::Live)
    }

    /// Repeats [`Sender::pass`] while the passes get clearly shorter.
    pub fn converge(&mut self) -> Result<Report> {
        let mut sum = Report::default();
        let mut previous = Duration::MAX;
        loop {
            let pass = self.pass()?;
            sum.add(&pass);

            let is_done = pass.changes == 0 || pass.duration < SHORT_PASS;
            let is_shorter = pass.duration < previous / 4 * 3;
            if is_done || !is_shorter || sum.passes == MAX_LIVE_PASSES {
                return Ok(sum);
            }
            previous = pass.duration;
        }
    }

    /// Returns the copies' generation if the passes have found it equal to the trees. No last pass is needed then.
    pub fn unchanged(&self) -> Option<Generation> {
        self.previous.clone().filter(|_| matches!(self.stage, Stage::Sent(_)) && self.total.changes == 0)
    }

    /// Returns the size of each tree at the latest pass.
    pub fn usage(&self) -> Vec<Usage> {
        self.usage.clone()
    }

    /// Estimates what [`Sender::capture`] would take now.
    pub fn predict(&mut self) -> Result<Prediction> {
        let started = Instant::now();
        let mut meter = Meter::new(&*self.observer).of_pass(self.total.passes + 1);
        let mut after_surveys = Duration::ZERO;
        for member in &self.members {
            after_surveys += member.forecast.duration(&member.survey(Phase::Last, &mut meter)?.totals);
        }

        Ok(Prediction {
            duration: started.elapsed() + after_surveys,
            entries: meter.progress.entries,
            read_bytes: meter.progress.total_bytes,
            reflinks: self.members.iter().all(|member| member.forecast.reflinks),
        })
    }

    /// Makes the last pass onto the local disk, for [`Sender::commit`] to send. The trees must stand still only
    /// during this call, which never waits for the copies.
    pub fn capture(&mut self, deadline: Instant) -> Result<()> {
        self.stage = Stage::Captured(self.prepare(Phase::Last, Some(deadline), Member::capture)?);
        Ok(())
    }

    /// Makes the last pass straight to the copies. The trees must stand still.
    pub fn last_pass(&mut self) -> Result<Report> {
        self.direct_pass(Phase::Last)
    }

    /// Returns once all copies durably hold the generation, and reports the whole session.
    pub fn commit(mut self, generation: &Generation) -> Result<Report> {
        let is_unchanged = self.unchanged().is_some();
        match std::mem::replace(&mut self.stage, Stage::Incomplete) {
            Stage::Captured(pass) => self.send(pass).map(drop)?,
            Stage::Sent(phase) if phase == Phase::Last || is_unchanged => {}
            _ => return Err(Error::Protocol("a generation needs a last pass")),
        }

        self.destination.commit(generation)?;
        self.members.into_iter().for_each(Member::forget_base);
        Ok(self.total)
    }

    /// Ends the session without a generation. The next one continues from the passes that were applied in place.
    pub fn close(mut self) -> Result<Report> {
        self.destination.close()?;
        Ok(self.total)
    }

    fn direct_pass(&mut self, phase: Phase) -> Result<Report> {
        let pass = self.prepare(phase, None, |_, survey, _| Ok(survey.into()))?;
        self.send(pass)
    }

    fn prepare(
        &mut self,
        phase: Phase,
        deadline: Option<Instant>,
        prepare_tree: fn(&Member, Survey, &mut Meter<'_>) -> Result<Prepared>,
    ) -> Result<Pass> {
        let started = Instant::now();
        let mut meter = Meter::new(&*self.observer).of_pass(self.total.passes + 1).until(deadline);
        let mut trees = Vec::new();
        let mut growth = Vec::new();

        self.stage = Stage::Incomplete;
        self.usage.clear();
        for member in &self.members {
            let survey = member.survey(phase, &mut meter)?;
            self.usage.push(survey.totals.tree);
            growth.push(member.growth(&survey));
            trees.push(prepare_tree(member, survey, &mut meter)?);
        }

        // The trees may have been thawed at the deadline, so a pass that ends later is worthless.
        meter.tick()?;
        Ok(Pass { phase, trees, growth, progress: meter.progress, started })
    }

    fn send(&mut self, pass: Pass) -> Result<Report> {
        self.destination.check_space(pass.growth)?;

        let mut meter = Meter::new(&*self.observer);
        meter.progress = Progress { sent_bytes: 0, ..pass.progress };
        let mut changes = 0;
        for (member, tree) in self.members.iter_mut().zip(pass.trees) {
            changes += member.send(tree, &mut *self.destination, &mut meter)?;
        }

        let Progress { entries, read_bytes, sent_bytes, .. } = meter.progress;
        let tree_bytes = self.usage.iter().map(|usage| usage.bytes).sum();
        let duration = pass.started.elapsed();
        let report = Report { entries, tree_bytes, changes, read_bytes, sent_bytes, passes: 1, duration };
        self.total.add(&report);
        self.stage = Stage::Sent(pass.phase);
        Ok(report)
    }
}
