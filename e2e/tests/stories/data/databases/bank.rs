//! A manager, two workers whose power can fail, and a stack of three databases.
//!
//! A shared volume ties the databases into one group. The servers keep their logs in volumes of their own.

use e2e::disk::DataDisk;
use e2e::{Host, Lab, run, wait};
use serde_json::json;

use super::witness::{DATABASES, PATIENCE, Witness};

/// The volume that all databases share.
pub const VOLUME: &str = "bank_ledger";

pub struct Bank<'a> {
    pub manager: &'a Host,
    pub witness: Witness,
    workers: [Worker<'a>; 2],
}

pub struct Worker<'a> {
    pub host: &'a Host,
    pub disk: DataDisk<'a>,
}

impl<'a> Bank<'a> {
    pub fn open(lab: &'a Lab) -> Self {
        let workers = [lab.host(2), lab.host(3)].map(|host| Worker { host, disk: DataDisk::attach(host) });
        lab.hosts().iter().for_each(Host::launch);
        lab.form(1, "");

        let pipe = lab.folder().join("witness");
        let bank = Self { manager: lab.host(1), witness: Witness::listen(&pipe), workers };
        let project = project(&lab.bank_image(), &pipe.display().to_string());
        std::fs::create_dir(lab.folder().join("bank")).unwrap();
        std::fs::write(lab.folder().join("bank/compose.yaml"), project).unwrap();

        bank.run("stack deploy -c bank/compose.yaml bank");
        bank.witness.wait_for_restart(&Default::default());
        bank
    }

    /// Runs `swarmctl` with these arguments.
    #[track_caller]
    pub fn run(&self, arguments: &str) -> String {
        self.manager.sh_within(PATIENCE, &format!("swarmctl {arguments}")).ok()
    }

    /// Repeats `swarmctl` until it succeeds, since nodes may still be returning.
    #[track_caller]
    pub fn insist(&self, arguments: &str) -> String {
        wait(arguments, PATIENCE, || {
            let output = self.manager.sh_within(PATIENCE, &format!("swarmctl {arguments}"));
            if output.succeeded() { Ok(output.ok()) } else { Err(output) }
        })
    }

    /// The worker with the databases, and the other one.
    pub fn source_and_other(&self) -> (&Worker<'a>, &Worker<'a>) {
        let node = self.manager.wait_running_within(PATIENCE, "bank_sqlite", 1).remove(0).node;
        let [first, second] = &self.workers;
        if first.host.name() == node { (first, second) } else { (second, first) }
    }

    /// Waits until only one node has live data. Then frees the old copies, so that many rounds fit on a disk.
    pub fn remove_old_data(&self) {
        let retired = self.source_and_other().1.host.data_root().join("volumes").join(VOLUME);
        wait("the old data to be retired", PATIENCE, || {
            (!retired.exists()).then_some(()).ok_or("it is live")
        });

        wait("the old copies to be removed", PATIENCE, || {
            let copies =
                self.run(&format!("volume copy ls --format '{{{{.Purpose}}}} {{{{.ID}}}}' {VOLUME}"));
            let mut copies = copies.lines().filter_map(|line| line.split_once(' '));
            match copies.find(|(purpose, _)| ["replaced", "diverged", "history"].contains(purpose)) {
                Some((_, id)) => Err(self.manager.sh(&format!("swarmctl volume copy rm {VOLUME} {id}"))),
                None => Ok(()),
            }
        });
        for worker in &self.workers {
            // A machine whose loop devices cannot discard only needs more space.
            let _ = run("fstrim", &[&worker.host.data_root().display().to_string()]);
        }
    }
}

fn project(image: &str, witness: &str) -> String {
    let mut project = json!({ "volumes": { "ledger": {} } });
    for name in DATABASES {
        let mut mounts = vec!["ledger:/ledger".to_owned(), format!("{witness}:/witness:ro")];
        let folders = if name == "sqlite" { &["data"][..] } else { &["data", "log"] };
        for folder in folders {
            project["volumes"][format!("{name}-{folder}")] = json!({});
            mounts.push(format!("{name}-{folder}:/{folder}"));
        }

        project["services"][name] = json!({
            "image": image,
            "command": [name],
            "volumes": mounts,
            "deploy": {
                "placement": { "constraints": ["node.role==worker"] },
                "restart_policy": { "delay": "1s" },
                "update_config": { "monitor": "1s" },
            },
        });
    }
    project.to_string()
}
