//! Controls one of the compared clusters: finds its leader, and stops and restarts members.

use std::time::Duration;

use e2e::bench::etcd::Etcd;
use e2e::docker::DockerSwarm;
use e2e::{Lab, wait};
use nix::sys::signal::Signal;
use tokio::runtime::Runtime;

use crate::writers::Members;

const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Cluster<'a> {
    lab: &'a Lab,
    daemons: Daemons<'a>,
    /// The number of test writes so far, which keeps their names unique.
    test_writes: usize,
}

pub enum Daemons<'a> {
    Swarmd,
    Etcd(Etcd<'a>),
    Docker(DockerSwarm<'a>),
}

impl<'a> Cluster<'a> {
    pub fn new(lab: &'a Lab, daemons: Daemons<'a>) -> Self {
        Self { lab, daemons, test_writes: 0 }
    }

    pub fn lab(&self) -> &Lab {
        self.lab
    }

    pub fn members(&self) -> Members {
        match &self.daemons {
            Daemons::Swarmd => Members::of_swarmd(self.lab),
            Daemons::Etcd(etcd) => Members::of_etcd(etcd),
            Daemons::Docker(docker) => Members::of_docker(docker),
        }
    }

    /// Waits until each member accepts a write. Returns a prefix for names that was not used yet.
    pub fn wait_ready(&mut self, runtime: &Runtime) -> String {
        let members = self.members();
        for number in 0..members.sockets.len() {
            wait(&format!("member {number} of {} to take a write", members.name), TIMEOUT, || {
                self.test_writes += 1;
                let name = format!("test-{}", self.test_writes);
                runtime.block_on(async { members.connect(number).await?.create(&name).await })
            });
        }
        format!("probe-{}", self.test_writes)
    }

    /// Returns the number of the leader, counted from 0.
    pub fn leader(&self, runtime: &Runtime) -> usize {
        wait(&format!("a leader of {}", self.members().name), TIMEOUT, || {
            let found = match &self.daemons {
                Daemons::Swarmd => {
                    let rows = self.lab.host(1).nodes();
                    let leads = rows.into_iter().find(|row| row.manager_status == "Leader");
                    leads.and_then(|row| self.lab.hosts().iter().position(|host| host.name() == row.hostname))
                }
                Daemons::Etcd(_) => runtime.block_on(self.members().etcd_leader()),
                Daemons::Docker(docker) => docker.daemons().iter().position(|daemon| {
                    let format = "{{.Self}} {{.ManagerStatus}}";
                    daemon.docker(&["node", "ls", "--format", format]).stdout.contains("true Leader")
                }),
            };
            found.ok_or("no member is the leader")
        })
    }

    pub fn stop(&mut self, number: usize, signal: Signal) {
        match &mut self.daemons {
            Daemons::Swarmd if signal == Signal::SIGKILL => self.lab.hosts()[number].kill(),
            Daemons::Swarmd => drop(self.lab.hosts()[number].terminate()),
            Daemons::Etcd(etcd) => etcd.stop(number, signal),
            Daemons::Docker(docker) => docker.daemons_mut()[number].stop(signal),
        }
    }

    pub fn restart(&mut self, number: usize) {
        match &mut self.daemons {
            Daemons::Swarmd => self.lab.hosts()[number].launch_with_defaults(),
            Daemons::Etcd(etcd) => etcd.restart(number),
            Daemons::Docker(docker) => docker.daemons_mut()[number].restart(),
        }
    }
}
