//! Derives the service that runs in a sandbox from the original's spec.
//!
//! Invariant: a clone can reach nothing of production: no network, port, volume, device, socket or log server.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use proto::model::{
    Annotations, AttachmentConfig, BackupPart, BindOptions, ContainerSpec, DataTarget, Driver, Labels, Mode,
    Mount, MountType, NetworkMode, NodeId, Placement, Policy, Relabel, Resources, RestartCondition,
    RestartPolicy, SLOW_START_LIMIT, SandboxId, ServiceSpec, Slot, TaskSpec, UpdateConfig, VolumeKind,
    VolumeName, VolumeOptions,
};

use crate::rules::placement::stable_hash;
use crate::rules::rights;
use crate::rules::volumes::{affinity, slot_names};

/// These hold the state of running programs and of the kernel, and no files that a service needs to start.
const SYSTEM_FOLDERS: [&str; 6] = ["/run", "/var/run", "/tmp", "/dev", "/proc", "/sys"];
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Leaves room for the prefix and the suffix within a service's 63 characters.
const MAX_NAME_CHARS: usize = 40;

/// The volume into which a part of the backup is restored.
pub(super) struct Scratch {
    pub name: VolumeName,
    pub node: NodeId,
    pub part: BackupPart,
    /// The part is a single file, which the volume holds under its name. Only the restore reveals that.
    pub is_file: bool,
}

impl Scratch {
    fn mounts_in(&self, replica: Replica<'_>) -> Vec<Mount> {
        let mut mounts = replica.mounts_of(&self.part, self.name.as_str());
        if let Some(file) =
            self.part.kind.host_path().filter(|_| self.is_file).and_then(|path| path.rsplit('/').next())
        {
            mounts
                .iter_mut()
                .flat_map(|mount| &mut mount.volume)
                .for_each(|options| options.subpath = file.into());
        }
        mounts
    }
}

/// One replica of an original service.
#[derive(Clone, Copy)]
pub(super) struct Replica<'a> {
    pub spec: &'a ServiceSpec,
    pub slot: Slot,
}

impl Replica<'_> {
    pub fn name(&self) -> &str {
        &self.spec.annotations.name
    }

    pub fn uses(&self, part: &BackupPart) -> bool {
        !self.mounts_of(part, "").is_empty()
    }

    /// Returns a volume in which the replica keeps data, and which is none of `parts`.
    pub fn volume_outside(&self, parts: &[&BackupPart]) -> Option<String> {
        let named = self.spec.task.container.mounts_of(MountType::Volume).filter(|it| !it.source.is_empty());
        let mut lasting = named
            .filter(|it| !it.read_only && !it.is_volume_in_memory() && it.affinity_label() != Some("none"));

        let unsaved = lasting.find(|mount| parts.iter().all(|part| self.subpath(mount, part).is_none()))?;
        Some(self.fill(&unsaved.source))
    }

    /// The mounts by which the replica would see `part` in the volume `source`.
    fn mounts_of(&self, part: &BackupPart, source: &str) -> Vec<Mount> {
        let mounts = &self.spec.task.container.mounts;
        let scratch_mount = |target: &str, read_only, subpath| Mount {
            kind: MountType::Volume,
            source: source.into(),
            target: target.into(),
            read_only,
            volume: Some(VolumeOptions { no_copy: true, subpath, ..VolumeOptions::default() }),
            ..Mount::default()
        };

        let is_own =
            part.kind.slot_mount().is_none_or(|it| it.service == self.name() && it.slot == self.slot);
        match &part.kind {
            VolumeKind::Unnamed(own) if is_own => vec![scratch_mount(&own.path, false, String::new())],
            VolumeKind::SlotPath(_) if !is_own => Vec::new(),
            _ => mounts
                .iter()
                .filter_map(|it| Some(scratch_mount(&it.target, it.read_only, self.subpath(it, part)?)))
                .collect(),
        }
    }

    /// Returns `None` unless the mount shows the part, or a path in it.
    fn subpath(&self, mount: &Mount, part: &BackupPart) -> Option<String> {
        if let Some(folder) = part.kind.host_path() {
            return Some(Path::new(mount.host_path()?).strip_prefix(folder).ok()?.to_str()?.into());
        }
        let subpath = mount.volume.as_ref().map(|options| options.subpath.clone()).unwrap_or_default();
        (self.fill(&mount.source) == part.volume.as_str()).then_some(subpath)
    }

    /// Gives placeholders the values that they have in the original.
    fn fill(&self, text: &str) -> String {
        let named = slot_names::fill(text, ".Service.Name", self.name());
        slot_names::fill(&named, ".Task.Slot", &self.slot.0.to_string())
    }
}

pub(super) struct Cloner<'a> {
    pub sandbox: &'a SandboxId,
    pub scratches: &'a [Scratch],
    /// The names of the services that the sandbox runs.
    pub services: BTreeSet<&'a str>,
}

impl Cloner<'_> {
    pub fn clone_of(&self, replica: Replica<'_>) -> ServiceSpec {
        let original = replica.spec;
        let mut dependencies = original.dependencies.clone();
        dependencies.retain(|dependency| self.services.contains(dependency.service.as_str()));
        for dependency in &mut dependencies {
            dependency.service = self.name(&dependency.service, Slot(1));
        }

        // Each field is named, so that whoever adds one decides whether a clone may have it.
        ServiceSpec {
            annotations: Annotations {
                name: self.name(replica.name(), replica.slot),
                labels: Labels::default(),
            },
            task: Arc::new(self.task(replica)),
            mode: match original.mode {
                Mode::Replicated { .. } | Mode::Global => Mode::Replicated { replicas: 1 },
                Mode::ReplicatedJob { .. } | Mode::GlobalJob => {
                    Mode::ReplicatedJob { max_concurrent: 0, completions: 1 }
                }
            },
            update: UpdateConfig::default(),
            rollback: None,
            endpoint: original.endpoint,
            ports: Vec::new(),
            schedule: None,
            rebalance_on_join: false,
            at_most_one: false,
            prefer_local: false,
            has_empty_limits: false,
            timeout: None,
            dependencies,
            volume_group: Vec::new(),
            autoscale: None,
            routes: Vec::new(),
            inbound: Policy::default(),
        }
    }

    /// It has no underscore, so that no stack can claim it.
    fn name(&self, original: &str, slot: Slot) -> String {
        let readable = String::from_iter(original.replace('_', "-").chars().take(MAX_NAME_CHARS));
        format!("verify-{readable}-{:08x}", stable_hash((self.sandbox.network(), original, slot)) >> 32)
    }

    fn task(&self, replica: Replica<'_>) -> TaskSpec {
        let original = &replica.spec.task;
        let container = self.container(replica);
        let is_mounted =
            |scratch: &&Scratch| container.mounts.iter().any(|it| it.source == scratch.name.as_str());
        let placement = match self.scratches.iter().find(is_mounted) {
            Some(scratch) => {
                Placement { constraints: vec![format!("node.id=={}", scratch.node)], ..Placement::default() }
            }
            None => original.placement.clone(),
        };
        let is_attached = original.network_mode != NetworkMode::None;

        TaskSpec {
            container,
            limits: original.limits,
            // The original may have reserved most of the node.
            reservations: Resources::default(),
            swap_bytes: original.swap_bytes,
            restart: RestartPolicy {
                condition: RestartCondition::OnFailure,
                delay: RESTART_DELAY,
                ..RestartPolicy::default()
            },
            placement,
            network_mode: if is_attached { NetworkMode::Attached } else { NetworkMode::None },
            networks: Vec::from_iter(is_attached.then(|| self.attachment(replica))),
            network_owner: original.network_owner.as_ref().map(|owner| self.name(owner, Slot(1))),
            log_driver: Some(Driver { name: "json-file".into(), ..Driver::default() }),
            ..TaskSpec::default()
        }
    }

    fn attachment(&self, replica: Replica<'_>) -> AttachmentConfig {
        let aliases = replica.spec.task.networks.iter().flat_map(|network| network.aliases.iter().cloned());
        AttachmentConfig {
            network: self.sandbox.network().clone(),
            aliases: BTreeSet::from_iter(aliases.chain([replica.name().into()])).into_iter().collect(),
            addresses: Vec::new(),
            options: [].into(),
        }
    }

    fn container(&self, replica: Replica<'_>) -> ContainerSpec {
        let original = &replica.spec.task.container;
        let restored = Vec::from_iter(self.scratches.iter().flat_map(|scratch| scratch.mounts_in(replica)));
        let is_restored =
            |path: &str| restored.iter().any(|mount| Path::new(&mount.target) == Path::new(path));
        let others = original.mounts.iter().filter(|mount| !is_restored(&mount.target)).filter_map(harmless);

        let mut container = ContainerSpec {
            // Proxies and monitors find containers by their labels.
            labels: Labels::default(),
            env: original.env.iter().map(|entry| replica.fill(entry)).collect(),
            hostname: replica.fill(&original.hostname),
            hosts: Vec::new(),
            mounts: others.chain(restored.iter().cloned()).collect(),
            stop_grace_period: Some(Duration::ZERO),
            ..original.clone()
        };
        rights::confine(&mut container);

        // A project's files must not fill the gaps of a backup.
        container
            .data_references
            .retain(|it| !matches!(it.target(), DataTarget::Archive(path) if is_restored(path)));
        container.data_references.iter_mut().for_each(|reference| reference.is_pinned = true);

        // A backup equals a power cut, so a database first has to replay its log.
        let check = container.health_check.get_or_insert_default();
        check.start_period = check.start_period.filter(|period| !period.is_zero()).or(Some(SLOW_START_LIMIT));
        container
    }
}

/// The substitute for a mount whose data the backup lacks: an empty volume, nothing, or the same files to read.
fn harmless(mount: &Mount) -> Option<Mount> {
    match mount.kind {
        MountType::Tmpfs => Some(mount.clone()),
        MountType::Bind => {
            // The worker gives a task of a sandbox only the files, without sockets, pipes and devices.
            let is_special = SYSTEM_FOLDERS.iter().any(|folder| affinity::overlap(folder, &mount.source));
            let bind = Some(BindOptions { non_recursive: true, ..BindOptions::default() });
            (mount.read_only && !is_special).then(|| Mount {
                bind,
                relabel: Relabel::Default,
                ..mount.clone()
            })
        }
        MountType::Volume if mount.source.is_empty() && mount.is_on_disk_of_node() => Some(mount.clone()),
        MountType::Volume => {
            Some(Mount { kind: MountType::Volume, target: mount.target.clone(), ..Mount::default() })
        }
    }
}
