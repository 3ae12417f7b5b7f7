//! Makes side copies live, and sets live data aside.
//!
//! Everything that needs space is prepared first, in places that nobody uses. The swap itself only renames.
//!
//! Invariant: all volumes of a command are swapped, or none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use proto::copy::SetAside;
use proto::with_causes;

use super::group::Group;
use super::live::{Live, Origin};
use super::renames::Rename;
use super::store::{DATA, Generation, META, Store, Stored, ensure_private, remove_tree, write_json};
use super::{Copies, Error, SideCopyRef, metadata};
use crate::blocking::block_on;
use crate::records;
use crate::runtime::containerd::MountFilter;
use crate::volume::Volumes;

/// The former directory of the volume in a side copy, with the files that its project had dropped.
const OLD_STATE: &str = "old-volume";
/// The folder in which a side copy is prepared for its activation.
const SCRATCH: &str = "activation";

#[derive(Clone)]
pub struct Activation {
    pub copy: SideCopyRef,
    pub generation: u64,
    pub epoch: u64,
    /// The side copy that the live data becomes. `None`: there must be no such data.
    pub set_aside_as: Option<SideCopyRef>,
    /// They replace the labels that the copy has brought along, unless there are none.
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone)]
pub struct Retirement {
    /// The side copy that the live data becomes.
    pub copy: SideCopyRef,
    /// Data that was activated with this epoch or a later one stays.
    pub epoch: u64,
}

/// Collects the renames of one command.
struct Swap<'a> {
    store: &'a Store,
    volumes: &'a Volumes,
    group: &'a Group<'a>,
    /// The generation of all data that is set aside.
    generation: Generation,
    renames: Vec<Rename>,
}

impl Copies {
    /// Consumes the side copies. Repeating it changes nothing, even if containers run by then.
    pub async fn activate(&self, mut activations: Vec<Activation>) -> Result<SetAside, Error> {
        let aside = Vec::from_iter(activations.iter().filter_map(|it| it.set_aside_as.clone()));
        let incoming = Vec::from_iter(activations.iter().map(|it| it.copy.clone()));
        let keys = BTreeSet::from_iter(aside.iter().chain(&incoming).map(SideCopyRef::key));
        let claim = self.claims.take(keys).await;

        self.on_thread(move |copies| {
            let _claim = claim;
            copies.renames.finish_pending()?;
            let all = Group::locate(&copies.runtime, incoming.iter().map(|copy| &copy.volume))?;
            for live in all.members.iter().filter(|live| live.exists()) {
                let origin = live.origin()?;
                activations.retain(|activation| !activation.has_made(live, &origin));
            }

            let group = Group::locate(&copies.runtime, activations.iter().map(|it| &it.copy.volume))?;
            copies.swap(&group, |swap| {
                activations.iter().zip(&group.members).try_for_each(|(it, live)| swap.activate(it, live))
            })?;

            incoming.iter().for_each(|copy| copies.remove_remains(copy));
            copies.set_aside(&aside)
        })
        .await
    }

    /// Skips a volume that is missing, or whose side copy exists already.
    pub async fn retire(&self, retirements: Vec<Retirement>) -> Result<SetAside, Error> {
        let aside = Vec::from_iter(retirements.iter().map(|it| it.copy.clone()));
        let keys = BTreeSet::from_iter(aside.iter().map(SideCopyRef::key));
        let claim = self.claims.take(keys).await;

        self.on_thread(move |copies| {
            let _claim = claim;
            copies.renames.finish_pending()?;
            let mut due = Vec::new();
            for retirement in &retirements {
                let live = Live::locate(copies.runtime.volumes(), &retirement.copy.volume)?;
                if retirement.applies_to(&live)? && copies.store.find(&retirement.copy)?.is_none() {
                    due.push(retirement);
                }
            }

            let group = Group::locate(&copies.runtime, due.iter().map(|it| &it.copy.volume))?;
            copies.swap(&group, |swap| {
                // An activation may have come first while this command waited for its barrier.
                for (retirement, live) in due.iter().zip(&group.members) {
                    if retirement.applies_to(live)? {
                        swap.set_aside(live, &retirement.copy)?;
                    }
                }
                Ok(())
            })?;
            copies.set_aside(&aside)
        })
        .await
    }

    fn swap(
        &self,
        group: &Group<'_>,
        prepare: impl FnOnce(&mut Swap<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if group.members.is_empty() {
            return Ok(());
        }
        group.members.iter().try_for_each(Live::check_swappable)?;
        let exclusion = group.exclude(MountFilter::All)?;
        exclusion.check_unused()?;

        let volumes = self.runtime.volumes();
        let named = group.members.iter().filter(|live| !live.is_host_path());
        let _locks =
            Vec::from_iter(named.map(|live| block_on(volumes.lock_for_swap(live.volume.local_name()))));

        let generation = Generation::random(SystemTime::now());
        let mut swap = Swap { store: &self.store, volumes, group, generation, renames: Vec::new() };
        prepare(&mut swap)?;
        self.renames.run(&swap.renames)
    }

    /// The swap has happened, so a failure here must not fail the command.
    fn remove_remains(&self, copy: &SideCopyRef) {
        if matches!(self.store.find(copy), Ok(None))
            && let Err(error) = self.store.remove(copy)
        {
            tracing::warn!(error = with_causes(&error), "cannot remove the remains of a volume's copy");
        }
    }

    fn set_aside(&self, candidates: &[SideCopyRef]) -> Result<SetAside, Error> {
        let mut copies = Vec::new();
        for copy in candidates {
            copies.extend(self.store.find(copy)?.as_ref().map(Stored::state));
        }
        Ok(SetAside { copies })
    }
}

impl Activation {
    fn has_made(&self, live: &Live, origin: &Origin) -> bool {
        live.volume == self.copy.volume && origin.id == self.copy.id && origin.generation == self.generation
    }
}

impl Retirement {
    fn applies_to(&self, live: &Live) -> Result<bool, Error> {
        Ok(live.exists() && live.origin()?.epoch < self.epoch)
    }
}

impl Swap<'_> {
    fn activate(&mut self, activation: &Activation, live: &Live) -> Result<(), Error> {
        let incoming = self.open(activation)?;
        let scratch = incoming.folder.join(SCRATCH);
        remove_tree(&incoming.trash())?;
        remove_tree(&scratch)?;
        ensure_private(&scratch)?;

        match &activation.set_aside_as {
            Some(aside) if live.exists() => self.set_aside(live, aside)?,
            _ if !live.exists() || live.is_empty() => self.move_out(live, &scratch)?,
            _ => {
                return Err(Error::ForeignData {
                    volume: live.volume.name.clone(),
                    path: live.files.clone(),
                });
            }
        }

        let state = scratch.join("volume");
        let files = self.stage(activation, live, &incoming.folder, &state)?;
        self.rename(state, &live.state);
        if !self.group.is_nested(live) {
            create_parents(live)?;
            self.rename(files, &live.files);
        }
        self.rename(&incoming.folder, incoming.trash());
        Ok(())
    }

    fn open(&self, Activation { copy, generation, .. }: &Activation) -> Result<Stored, Error> {
        let mut stored = self.store.find(copy)?.ok_or_else(|| copy.missing())?;
        if stored.settle()?.number != *generation {
            return Err(Error::OtherGeneration { volume: copy.volume.name.clone(), id: copy.id.clone() });
        }
        Ok(stored)
    }

    /// Builds the next [`Live::state`] in `state`, and returns the path of the next [`Live::files`].
    fn stage(
        &self,
        activation: &Activation,
        live: &Live,
        folder: &Path,
        state: &Path,
    ) -> Result<PathBuf, Error> {
        let tree = folder.join(META);
        let description = metadata::describe(&tree).map_err(Error::io("read", &tree))?;
        let mut files = folder.join(DATA);

        if live.is_host_path() {
            ensure_private(state)?;
            if description.is_some_and(|description| description.is_file) {
                files.extend(live.files.file_name());
            }
        } else {
            let labels = match description {
                _ if !activation.labels.is_empty() => activation.labels.clone(),
                // Under another name, the data does not belong to the stack that its labels name.
                Some(description) if description.name == live.volume.local_name() => description.labels,
                _ => live.labels.clone(),
            };
            self.volumes.stage(live.volume.local_name(), labels, state)?;
        }
        metadata::import(&tree, state).map_err(Error::io("write to", state))?;

        if files.is_symlink() {
            return Err(activation.copy.missing());
        }

        let Activation { copy, generation, epoch, .. } = activation;
        write_json(
            &state.join(Origin::FILE),
            &Origin { id: copy.id.clone(), generation: *generation, epoch: *epoch },
        )?;
        Ok(files)
    }

    fn set_aside(&mut self, live: &Live, copy: &SideCopyRef) -> Result<(), Error> {
        if self.store.find(copy)?.is_some() {
            return Err(Error::Invalid(format!(
                "volume {} has a copy {} already",
                copy.volume.name, copy.id
            )));
        }
        let aside = self.store.announce(copy, live, self.generation)?;
        let staging = aside.staging();
        remove_tree(&staging)?;
        ensure_private(&staging)?;
        metadata::export(live, &staging.join(META)).map_err(Error::io("write to", &staging))?;

        self.move_out(live, &staging)?;
        self.rename(staging, aside.folder);
        Ok(())
    }

    /// The files of a nested path go with the path around it, which leaves its own side copy empty.
    fn move_out(&mut self, live: &Live, folder: &Path) -> Result<(), Error> {
        let mut data = folder.join(DATA);
        if self.group.is_nested(live) {
            ensure_private(&data)?;
        } else if live.exists() {
            if live.files.is_file() {
                ensure_private(&data)?;
                data.extend(live.files.file_name());
            }
            self.rename(&live.files, data);
        }

        if live.state.exists() {
            self.rename(&live.state, folder.join(OLD_STATE));
        }
        Ok(())
    }

    fn rename(&mut self, from: impl Into<PathBuf>, to: impl Into<PathBuf>) {
        self.renames.push(Rename { from: from.into(), to: to.into() });
    }
}

fn create_parents(live: &Live) -> Result<(), Error> {
    let missing = live.files.parent().filter(|parent| live.is_host_path() && !parent.exists());
    let Some(parent) = missing else { return Ok(()) };
    let created = std::fs::create_dir_all(parent).and_then(|()| records::sync_name(parent));
    created.map_err(Error::io("create", parent))
}
