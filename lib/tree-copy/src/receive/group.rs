//! The side copies of one session: routes each pass to a tree or to its journal, and commits all copies at once.

use super::apply::Applier;
use super::scan::scan;
use super::side_copy::SideCopy;
use crate::disk::{self, Budget, ENTRY_BYTES};
use crate::error::{Error, Result};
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
}

pub struct Group {
    members: Vec<Member>,
    mode: Mode,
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
        let members = copies.into_iter().map(|copy| {
            let revision = copy.state.as_ref().map(|state| state.revision);
            Member { copy, revision, replay_bytes: 0 }
        });
        Ok(Self { members: members.collect(), mode, selected: 0, pass: None })
    }

    fn is_journalled(&self, member: &Member) -> bool {
        self.mode == Mode::Journalled && member.copy.generation().is_some()
    }

    fn start_pass(&mut self) -> Result<Pass> {
        failpoint::reached("tree-copy: begin");
        let is_journalled = self.is_journalled(&self.members[self.selected]);
        let member = &mut self.members[self.selected];
        member.revision.take().ok_or(Error::Protocol("a copy of unknown contents cannot be changed"))?;

        if is_journalled {
            return member.copy.journal.add_pass().map(Pass::Journalled);
        }
        member.copy.unseal()?;
        Ok(Pass::InPlace(Applier::new(&member.copy.data())?, Budget::new(&member.copy.folder, 0)))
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
        disk::require_all(self.members.iter().map(|member| (&*member.copy.folder, member.replay_bytes)))?;

        let commit = rand::random();
        let markers: Vec<_> =
            self.members.iter().map(|member| member.copy.journal.marker(commit).into()).collect();
        for member in &self.members {
            let revision = member.revision.ok_or(Error::Protocol("a copy is incomplete"))?;
            let state = State { revision, generation: Some(generation.clone()) };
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
