//! A swarm of one node that has a file of each kind, and the ways to damage and repair them.

use std::fs::{self, File};
use std::io::Write;

use e2e::{Host, Lab, Output, TIMEOUT, wait};

use super::table::{Case, Recovery};
use crate::wear::GET_ROUTE;

const FURNISH: &str = r#"
mkdir -p shop/site context
echo first >shop/site/page
printf 'FROM %s\nCOPY Dockerfile /built\n' $IMG >context/Dockerfile
cat >shop/compose.yaml <<END
services:
  app:
    image: $IMG
    stop_signal: SIGKILL
    volumes: ["./site:/site"]
    deploy: {update_config: {monitor: 100ms}, restart_policy: {delay: 100ms}}
END
swarmctl swarm update --snapshot-interval 20
docker network create near
docker volume create kept
docker run -d --name box --stop-signal KILL --network near -v kept:/kept $IMG sh -c 'echo started; exec sleep 9999'
docker exec box sh -c 'echo precious | tee /own >/kept/data'
sync $DATA/volumes/kept/_data/data
docker network create --config-only --subnet 10.98.0.0/24 -o parent=eth0 lan-conf
docker network create --driver macvlan --scope swarm --config-from lan-conf lan
swarmctl service create --detach --name lan --stop-signal KILL --update-monitor 100ms --network lan $IMG
echo sesame | swarmctl secret create word -
swarmctl service create --detach --name web --stop-signal KILL --restart-delay 100ms --update-monitor 100ms \
    --route web.internal:80,log --secret word $IMG
swarmctl stack deploy -c shop/compose.yaml shop
"#;

#[derive(Clone, Copy, Debug)]
pub enum Damage {
    Truncate,
    Overwrite,
}

pub struct Node<'a> {
    host: &'a Host,
}

impl<'a> Node<'a> {
    pub fn furnish(lab: &'a Lab) -> Self {
        let node = Self { host: lab.host(1) };
        node.host.start();
        node.host.init("");

        node.sh(FURNISH).ok();
        node.host.wait_running("lan", 1);
        node.wait_success("swarmctl route ca >root.pem");
        node.assert_unharmed();
        node
    }

    /// In the script, `$DATA` and `$RUN` are the two roots, and `$ADDR` is the node's address.
    pub fn sh(&self, script: &str) -> Output {
        self.host.sh(&self.with_variables(script))
    }

    fn with_variables(&self, script: &str) -> String {
        format!(
            "export DATA={} RUN={} ADDR={} XDG_CONFIG_HOME=$PWD/config DOCKER_BUILDKIT=0\n{script}",
            self.host.data_root().display(),
            self.host.exec_root().display(),
            self.host.addr()
        )
    }

    #[track_caller]
    pub fn wait_success(&self, script: &str) {
        wait("a script to succeed", TIMEOUT, || {
            let output = self.sh(script);
            if output.succeeded() { Ok(()) } else { Err(output) }
        });
    }

    /// Leaves the daemon stopped, and a copy of the files in `intact.tar`.
    pub fn damage(&self, case: &Case, damage: Damage) {
        self.sh(case.setup).ok();
        self.host.terminate();

        let files = self
            .sh(&format!("find {} -type f >files; tar -cPf intact.tar -T files; cat files", case.files))
            .ok();
        assert!(!files.is_empty(), "there are no files in {}", case.files);

        for path in files.lines() {
            let content = fs::read(path).unwrap();
            let mut file = File::options().write(true).open(path).unwrap();
            match damage {
                // Databases and the Raft log end in zeros, which they can do without.
                Damage::Truncate => {
                    file.set_len(content.iter().filter(|byte| **byte != 0).count() as u64 / 2).unwrap();
                }
                Damage::Overwrite => file.write_all(&vec![0xa5; content.len().max(16)]).unwrap(),
            }
        }
    }

    /// Starts the daemon, and follows the advice that it gives.
    pub fn recover(&self, case: &Case) {
        match case.recovery {
            Recovery::Automatic => self.host.start(),
            Recovery::Command { symptom, advice, remedy } => {
                self.host.start();
                self.host.wait_output(&self.with_variables(symptom), advice);
                self.sh(remedy).ok();
            }
            Recovery::Restore { advice } => {
                self.host.start();
                self.host.wait_output("swarmctl info", advice);
                self.host.terminate();
                self.sh("tar -xPf intact.tar").ok();
                self.host.start();
            }
            Recovery::Reboot { advice, remedy } => {
                self.host.launch();
                assert_eq!(self.host.wait_exit().code(), Some(1));
                assert!(self.host.read_log().lines().rev().take(5).any(|line| line.contains(advice)));

                self.sh(remedy).ok();
                self.reboot();
            }
            Recovery::RebootOnly { symptom } => {
                self.host.start();
                self.sh(symptom).fails("is damaged: reboot");
                self.reboot();
            }
        }
    }

    fn reboot(&self) {
        self.host.power_off();
        self.host.power_on();
        self.host.start();
    }

    pub fn assert_unharmed(&self) {
        self.host.wait_nodes(1);
        self.host.wait_output(GET_ROUTE, "status 200");
        self.sh("cat $DATA/volumes/kept/_data/data").prints("precious");
        assert!(!self.host.read_log().contains("panicked"));
    }
}
