//! The side copies of one session: routes each pass to a tree or to its journal, and commits all copies at once.

use std::time::{Instant, SystemTime};

use super::apply::Applier;
use super::next_point::{self, Part, SessionTime};
use super::scan::scan;
use super::side_copy::SideCopy;
use crate::disk::{self, Budget, ENTRY_BYTES};
use crate::error::{Error, Result};
use crate::history::recorder::Recorder;
use crate::protocol::{Change, Data, Destination, Generation, Revision, Scanned, Sink, State};
use crate::spool::Spool;
use crate::tree::blocks::Key;

const MAX_GENERATION_BYTES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// A copy loses its generation with the first change, and keeps what an interrupted session has sent.
    InPlace,
    /// A copy that has a generation keeps it until the next one is committed.
    Journalled,
    /// Like `Journalled`, and the history keeps what the commit replaces. The other modes delete the history.
    KeepingHistory {
        /// The start of the session, by the clock that dates the points.
        now: SystemTime,
    },
}

pub struct Group {
    members: Vec<Member>,
    mode: Mode,
    begun: Instant,
    selected: usize,
    /// Exists from the first change of a pass to its end.
    pass: Option<Pass>,
}

struct Member {
    copy: SideCopy,
    /// The revision after all passes so far, including those in the journal.
    revision: Option<Revision>,
    /// An estimate of the space that replaying the journal takes.
    replay_bytes: u64,
    /// Exists from the first journalled change on, if the history is kept.
    recorder: Option<Recorder>,
}

enum Pass {
    InPlace(Applier, Budget),
    Journalled(Spool),
}

impl Group {
    pub fn new(copies: Vec<SideCopy>, mode: Mode) -> Result<Self> {
        if copies.is_empty() {
            return Err(Error::Protocol("the group is empty"));
        }
        if !matches!(mode, Mode::KeepingHistory { .. }) {
            copies.iter().try_for_each(|copy| copy.history().discard())?;
        }

        let member =
            |copy: SideCopy| Member { revision: copy.revision(), copy, replay_bytes: 0, recorder: None };
        let members = copies.into_iter().map(member).collect();
        Ok(Self { members, mode, begun: Instant::now(), selected: 0, pass: None })
    }

    fn is_journalled(&self, member: &Member) -> bool {
        self.mode != Mode::InPlace && member.copy.generation().is_some()
    }

    fn start_pass(&mut self) -> Result<Pass> {
        failpoint::reached("tree-copy: begin");
        let is_journalled = self.is_journalled(&self.members[self.selected]);
        let member = &mut self.members[self.selected];
        member.revision.take().ok_or(Error::Protocol("a copy of unknown contents cannot be changed"))?;

        if is_journalled {
            if matches!(self.mode, Mode::KeepingHistory { .. }) && member.recorder.is_none() {
                member.recorder = Some(Recorder::new(&member.copy.data())?);
            }
            return member.copy.journal.add_pass().map(Pass::Journalled);
        }
        member.copy.unseal()?;
        Ok(Pass::InPlace(Applier::new(&member.copy.data())?, Budget::new(&member.copy.folder, 0)))
    }

    fn prepare_history(&mut self, generation: &Generation) -> Result<()> {
        let Mode::KeepingHistory { now } = self.mode else { return Ok(()) };
        let mut parts = Vec::new();
        for member in &mut self.members {
            let revision = member.final_revision()?;
            parts.push(Part { copy: &member.copy, revision, recorder: member.recorder.take() });
        }
        next_point::prepare(parts, generation, SessionTime { begun_at: now, begun: self.begun })
    }
}

impl Member {
    fn final_revision(&self) -> Result<Revision> {
        self.revision.ok_or(Error::Protocol("a copy is incomplete"))
    }
}

impl Sink for Group {
    fn apply(&mut self, change: Change, data: Data<'_>) -> Result<()> {
        let bytes = match change {
            Change::Create(..) => ENTRY_BYTES,
            _ => data.bytes.len() as u64,
        };
        let pass = self.pass.take().map_or_else(|| self.start_pass(), Ok)?;

        match self.pass.insert(pass) {
            Pass::InPlace(applier, budget) => {
                budget.spend(bytes)?;
                applier.apply(change, data)
            }
            Pass::Journalled(spool) => {
                let member = &mut self.members[self.selected];
                if let Change::Finish(path, attributes) = &change {
                    member.copy.journal.probe(path, &attributes.xattrs)?;
                }
                if let Some(recorder) = &mut member.recorder {
                    recorder.note(&change, data.bytes)?;
                }
                member.replay_bytes += bytes;
                spool.apply(change, data)
            }
        }
    }
}

impl Destination for Group {
    fn hello(&mut self, copies: usize) -> Result<Vec<Option<State>>> {
        if copies != self.members.len() {
            return Err(Error::Protocol("the two sides have different numbers of trees"));
        }
        Ok(self.members.iter().map(|member| member.copy.state.clone()).collect())
    }

    fn scan(
        &mut self,
        copy: usize,
        key: &Key,
        each: &mut dyn FnMut(Scanned) -> Result<()>,
    ) -> Result<Revision> {
        self.begin(copy)?;
        let member = &mut self.members[copy];
        member.copy.journal.discard()?;
        member.recorder = None;
        Ok(*member.revision.insert(scan(&mut member.copy, key, each)?))
    }

    fn check_space(&mut self, growth: Vec<u64>) -> Result<()> {
        disk::require_all(self.members.iter().zip(growth).map(|(member, growth)| {
            let journal = if self.is_journalled(member) { growth } else { 0 };
            (&*member.copy.folder, growth.saturating_add(journal))
        }))
    }

    fn begin(&mut self, copy: usize) -> Result<()> {
        if self.pass.is_some() {
            return Err(Error::Protocol("the previous pass has not ended"));
        }
        if copy >= self.members.len() {
            return Err(Error::Protocol("the group has no such copy"));
        }
        self.selected = copy;
        Ok(())
    }

    fn end(&mut self, revision: Revision) -> Result<()> {
        failpoint::reached("tree-copy: end");
        let member = &mut self.members[self.selected];
        match self.pass.take().ok_or(Error::Protocol("no pass has begun"))? {
            Pass::InPlace(applier, _) => {
                applier.sync()?;
                member.copy.set_state(&State { revision, generation: None })?;
            }
            Pass::Journalled(spool) => spool.finish()?.sync()?,
        }
        member.revision = Some(revision);
        Ok(())
    }

    fn commit(&mut self, generation: &Generation) -> Result<()> {
        if generation.id.len() > MAX_GENERATION_BYTES {
            return Err(Error::Protocol("the generation's id is too long"));
        }
        self.prepare_history(generation)?;
        disk::require_all(self.members.iter().map(|member| (&*member.copy.folder, member.replay_bytes)))?;

        let commit = rand::random();
        let markers: Vec<_> =
            self.members.iter().map(|member| member.copy.journal.marker(commit).into()).collect();
        for member in &self.members {
            let state = State { revision: member.final_revision()?, generation: Some(generation.clone()) };
            member.copy.journal.prepare(&state, commit, &markers)?;
        }
        self.members[0].copy.journal.commit()?;

        self.members.iter_mut().try_for_each(|member| member.copy.replay())
    }

    fn close(&mut self) -> Result<()> {
        Ok(())
    }
}

impl Drop for Group {
    /// Frees the space of replayed and uncommitted journals. If that fails, opening the copy does it.
    fn drop(&mut self) {
        for Member { copy, .. } in &self.members {
            if let Ok(false) = copy.journal.is_due() {
                let _ = copy.journal.discard();
            }
        }
    }
}
