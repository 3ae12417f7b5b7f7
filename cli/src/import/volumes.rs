//! Copies Docker's volumes into those of this swarm, each on its own machine.
//!
//! Invariant: only a volume that the import has created is written to, or removed.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use docker_json::answer::volume::Volume;
use futures_util::future::try_join_all;

use super::api::mount::Mount;
use super::files::{self, Space};
use super::helper::Helper;
use super::machine::Machine;
use super::{Import, Progress, find};
use crate::client::engine_api;
use crate::output::warning::note;
use crate::units;

/// Fails unless `$1` is the plain directory of one of Docker's volumes, and another one than `$2`. `$3` is
/// its path on the machine.
const CHECK: &str = r#"
[ -d "$1" ] && ! [ "$1" -ef "$2" ] || { echo "$3 does not exist: see --docker-root" >&2; exit 1; }
! grep -qs '"MountDevice":"[^"]' "$1/../opts.json" ||
    { echo 'it has driver options: create it with "swarmctl volume create" first' >&2; exit 1; }"#;

/// One of Docker's volumes, and the volume of this swarm that gets its files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transfer {
    pub machine: Machine,
    pub docker_name: String,
    pub name: String,
}

/// The state of a copy's name among this swarm's volumes.
pub enum Target {
    Free,
    /// The user has created it on a device or with a plugin, so it needs no copy.
    OnOtherStorage,
    Taken,
}

/// The volumes that a move has created.
#[derive(Default)]
pub struct Copies {
    created: Vec<Transfer>,
    copiers: Vec<Copier>,
}

struct Copier {
    helper: Helper,
    /// With their sizes in bytes.
    transfers: Vec<(Transfer, u64)>,
}

impl Transfer {
    pub async fn target(&self, import: &Import) -> Result<Target> {
        Ok(match find::<Volume>(&self.machine.api(&import.client), &["volumes", &self.name]).await? {
            None => Target::Free,
            Some(volume) if is_directory(&volume) => Target::Taken,
            Some(_) => Target::OnOtherStorage,
        })
    }

    /// The obstacle for a target that is taken.
    pub fn conflict(&self) -> String {
        let host = &self.machine.name;
        let name = &self.name;
        format!(
            "this swarm has a volume {name} on {host}: \"swarmctl volume rm --node {host} {name}\" deletes it"
        )
    }

    fn failure(&self) -> String {
        format!("cannot copy volume {} on {}", self.name, self.machine.name)
    }

    fn source_path(&self) -> String {
        format!("/docker/{}/_data", self.docker_name)
    }

    fn target_path(&self) -> String {
        format!("/new/{}", self.name)
    }
}

impl Copies {
    /// Creates the volumes, and checks that their data exist and fit. Docker's containers still run.
    pub async fn prepare(&mut self, import: &Import, transfers: &[Transfer]) -> Result<()> {
        let mut by_machine = BTreeMap::<&Machine, Vec<&Transfer>>::new();
        for transfer in transfers {
            // The report may be hours old.
            if !matches!(transfer.target(import).await?, Target::Free) {
                bail!(transfer.conflict());
            }
            by_machine.entry(&transfer.machine).or_default().push(transfer);
        }

        for (machine, here) in by_machine {
            let mut mounts = vec![Mount::bind(&machine.docker_volumes(), "/docker").read_only()];
            for transfer in &here {
                mounts.push(Mount::volume(&transfer.name, &transfer.target_path()).no_copy());
                self.created.push((*transfer).clone());
            }

            let helper = Helper::for_copies(import, machine, mounts).await?;
            self.copiers.push(Copier::measure(helper, &here).await?);
        }
        Ok(())
    }

    /// The machines copy at the same time. Afterwards, no helper has the volumes any more.
    pub async fn fill(&mut self, import: &Import) -> Result<()> {
        try_join_all(self.copiers.drain(..).map(|copier| copier.fill(import))).await.map(drop)
    }

    /// Removes the volumes, once their helpers have gone.
    pub async fn discard(&self, import: &Import) -> Result<()> {
        for Transfer { machine, name, .. } in &self.created {
            let api = machine.api(&import.client);
            let remove = async || match api.delete(&["volumes", name]).call().await {
                Err(error) if !engine_api::is_not_found(&error) => {
                    Ok(Progress::Waiting(format!("{error:#}")))
                }
                _ => Ok(Progress::Done(())),
            };
            import.until(remove).await?;
        }
        Ok(())
    }
}

impl Copier {
    async fn measure(helper: Helper, wanted: &[&Transfer]) -> Result<Self> {
        let mut space = Space::default();
        let mut transfers = Vec::new();
        for &transfer in wanted {
            let source = transfer.source_path();
            let target = transfer.target_path();
            let on_machine = format!("{}/{}", transfer.machine.docker_volumes(), transfer.docker_name);

            helper.run(CHECK, &[&source, &target, &on_machine]).await.with_context(|| transfer.failure())?;
            let bytes = space.reserve(&helper, &source, &target).await.with_context(|| transfer.failure())?;
            transfers.push((transfer.clone(), bytes));
        }
        Ok(Self { helper, transfers })
    }

    async fn fill(self, import: &Import) -> Result<()> {
        for (transfer, bytes) in &self.transfers {
            let Transfer { machine, name, .. } = transfer;
            note(format_args!("copying volume {name} ({}) on {}", units::size(*bytes), machine.name));

            let copied =
                files::copy(&self.helper, name, &transfer.source_path(), &transfer.target_path()).await;
            copied.with_context(|| transfer.failure())?;
        }
        self.helper.stop(import).await
    }
}

/// Returns whether a volume is a directory of its machine, and neither a device nor a plugin's.
pub fn is_directory(volume: &Volume) -> bool {
    let has_device = volume.options.as_ref().is_some_and(|options| options.contains_key("device"));
    volume.driver == "local" && !has_device
}
