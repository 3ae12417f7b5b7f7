//! A project with a database and a backup, as `translate` would send it.

use std::sync::Arc;
use std::time::Duration;

use proto::model::*;
use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::support::*;

pub const STACK: &str = "shop";
pub const UNNAMED: &str = "/unnamed";
const HOST_PATH: &str = "/srv/data";
const VOLUMES: [&str; 2] = ["shop_data", "shop_other"];

#[derive(Debug, Default)]
pub struct Project {
    has_volume: bool,
    has_host_path: bool,
    has_unnamed_volume: bool,
    pub version: u32,
    pub is_renamed: bool,
    pub has_other_volume: bool,
    pub has_backup: bool,
    /// The database mounts the unnamed volume of `shop_db` by its name, as plans advise.
    pub names_unnamed_volume: bool,
    /// The only machine that the database may run on.
    pub machine: Option<usize>,
}

pub fn unnamed_volume() -> VolumeName {
    SlotMount { service: "shop_db".into(), slot: Slot(1), path: UNNAMED.into() }.volume_name()
}

impl Project {
    pub fn choose(random: &mut StdRng) -> Self {
        let kinds: u8 = random.random_range(1..8);
        Self {
            has_volume: kinds & 1 != 0,
            has_host_path: kinds & 2 != 0,
            has_unnamed_volume: kinds & 4 != 0,
            ..Self::default()
        }
    }

    pub fn with_unnamed_volume() -> Self {
        Self { has_unnamed_volume: true, ..Self::default() }
    }

    pub fn with_volume() -> Self {
        Self { has_volume: true, ..Self::default() }
    }

    pub fn with_both_volumes() -> Self {
        Self { has_volume: true, has_unnamed_volume: true, ..Self::default() }
    }

    pub fn with_host_path() -> Self {
        Self { has_host_path: true, ..Self::default() }
    }

    /// The named volumes and host paths that the project may have had, each with whether it has it now.
    pub fn places(&self) -> [(&'static str, bool); 3] {
        [
            (VOLUMES[0], self.has_volume && !self.has_other_volume),
            (VOLUMES[1], self.has_volume && self.has_other_volume),
            (HOST_PATH, self.has_host_path),
        ]
    }

    pub fn spec(&self) -> StackSpec {
        let mut db = self.service(if self.is_renamed { "shop_postgres" } else { "shop_db" }, false);
        let task = Arc::make_mut(&mut db.spec.task);
        task.container.env.push(format!("VERSION={}", self.version));
        task.placement.constraints.extend(self.machine.map(|machine| format!("node.hostname==m{machine}")));
        if self.has_unnamed_volume {
            let mut mount = Mount { kind: MountType::Volume, target: UNNAMED.into(), ..Mount::default() };
            if self.names_unnamed_volume {
                let labels = db.spec.annotations.labels.clone();
                mount.source = unnamed_volume().to_string();
                mount.volume = Some(VolumeOptions { labels, ..VolumeOptions::default() });
                db.spec.volume_group.push(unnamed_volume());
            }
            task.container.mounts.push(mount);
        }
        // A user who chooses this order for a named volume accepts two writers.
        if !self.has_volume && !self.has_host_path && !self.names_unnamed_volume {
            db.spec.update.order = UpdateOrder::StartFirst;
        }

        let backup = self.has_backup.then(|| self.service("shop_backup", true));
        StackSpec { services: backup.into_iter().chain([db]).collect(), ..StackSpec::default() }
    }

    fn service(&self, name: &str, read_only: bool) -> StackService {
        let labels = Labels::from([(STACK_LABEL.to_owned(), STACK.to_owned())]);
        let mut spec = ServiceSpec::clone(&service(name, 1).spec);
        spec.annotations.labels.clone_from(&labels);
        spec.update.monitor = Duration::ZERO;
        let task = Arc::make_mut(&mut spec.task);
        task.container.image = "postgres".into();
        task.restart.delay = Duration::ZERO;

        for (source, _) in self.places().into_iter().filter(|(_, is_mounted)| *is_mounted) {
            let mut mount = Mount {
                source: source.into(),
                target: format!("/mnt/{source}"),
                read_only,
                ..Mount::default()
            };
            if source != HOST_PATH {
                mount.kind = MountType::Volume;
                mount.volume = Some(VolumeOptions { labels: labels.clone(), ..VolumeOptions::default() });
                spec.volume_group.push(source.into());
            }
            task.container.mounts.push(mount);
        }
        StackService { spec, has_default_restart: false, restarts_with: Vec::new() }
    }
}
