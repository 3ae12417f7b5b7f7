//! The standbys and backups that 0.4 has brought, before and after an upgrade.

use std::time::Duration;

use e2e::s3::S3;
use e2e::{Host, Lab, TIMEOUT, quoted, wait};

const PATIENCE: Duration = Duration::from_secs(240);

const STANDBY: &str = "swarmctl volume standby ls --format '{{.Source}} {{.Node}} {{.State}}'";
const STANDBY_ID: &str = "swarmctl volume copy ls --format '{{.Purpose}} {{.ID}}' ledger | grep standby";
const BACKUPS: &str = "swarmctl backup ls -q";

/// The service `ledger` with its volume on h2, a standby on h3, and a backup.
pub struct Data<'a> {
    manager: &'a Host,
    _s3: S3,
    standby: String,
    backup: String,
    /// The checksum of a file that never changes.
    table: String,
}

impl<'a> Data<'a> {
    pub fn create(lab: &'a Lab) -> Self {
        let manager = lab.host(1);
        let s3 = S3::start(lab);
        s3.add_target(manager, "offsite");

        let script = "
            swarmctl node update --label-add ledger=yes h2
            swarmctl service create --name ledger --constraint node.labels.ledger==yes --mount src=ledger,dst=/data \
                --stop-grace-period 0s --update-monitor 0s $IMG
            swarmctl node update --label-add ledger=yes h3";
        manager.sh(script).ok();
        let table = exec(manager, "head -c 4000000 /dev/urandom >table; echo saved >rows; md5sum table");

        manager.sh_within(PATIENCE, "swarmctl backup create --service ledger").ok();
        exec(manager, "echo copied >>rows");
        manager.sh("swarmctl volume update --standby 1 --every 1h ledger").ok();
        manager.wait_output(STANDBY, "h2 h3 fresh");

        let standby = manager.sh(STANDBY_ID).ok();
        let backup = manager.sh(BACKUPS).ok();
        Self { manager, _s3: s3, standby, backup, table }
    }

    pub fn check(&self) {
        self.the_standby_is_refreshed_and_promoted();
        self.the_repository_is_extended_and_restored();
    }

    fn the_standby_is_refreshed_and_promoted(&self) {
        let manager = self.manager;
        exec(manager, "echo refreshed >>rows");
        manager.sh("swarmctl volume update --every 1s ledger").ok();

        // A standby that could not be read would get the whole table again, and under another id.
        wait("a refresh that sends only the changes", TIMEOUT, || {
            let sent = manager.sh("swarmctl volume standby ls --format '{{.SentBytes}}'").ok();
            if sent.parse().is_ok_and(|bytes: u64| bytes < 40_000) { Ok(()) } else { Err(sent) }
        });
        assert_eq!(manager.sh(STANDBY_ID).ok(), self.standby);

        manager.sh_within(PATIENCE, "swarmctl volume promote ledger").ok();
        assert_eq!(manager.wait_running("ledger", 1)[0].node, "h3");
        self.assert_rows("saved\ncopied\nrefreshed");
    }

    fn the_repository_is_extended_and_restored(&self) {
        let manager = self.manager;
        assert_eq!(manager.sh(BACKUPS).ok(), self.backup);
        manager.sh("swarmctl backup ls").prints("complete");

        manager.sh_within(PATIENCE, "swarmctl backup create --service ledger").ok();
        manager.sh_within(PATIENCE, &format!("swarmctl backup restore --force {}", self.backup)).ok();
        self.assert_rows("saved");
    }

    #[track_caller]
    fn assert_rows(&self, rows: &str) {
        assert_eq!(exec(self.manager, "md5sum table; cat rows"), format!("{}\n{rows}", self.table));
    }
}

fn exec(manager: &Host, script: &str) -> String {
    let task = manager.wait_running("ledger", 1).remove(0);
    let script = quoted(&format!("cd /data; {script}"));
    manager.sh(&format!("swarmctl task exec {} sh -ec {script}", task.id)).ok()
}
