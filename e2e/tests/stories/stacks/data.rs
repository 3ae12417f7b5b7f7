//! The data of a stack outlive updates, renames and rejoins. Each host has its own `/srv`.

pub mod checkouts;
pub mod copies;
pub mod host_paths;
mod second_day;
pub mod volumes;

use e2e::{Lab, Output, TaskRow, quoted};

use super::PRELUDE;

/// Like `*quick`, for a service that must run beside the project's folder, or away from it.
const PLACES: &str = "
x-on-manager: &on-manager
  <<: *quick
  deploy: {placement: {constraints: [node.role==manager]}, update_config: {monitor: 1s}}
x-on-worker: &on-worker
  <<: *quick
  deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 1s}}
";

/// A project in `/srv/<name>` on the first host, which the other hosts do not see.
struct LocalProject<'a> {
    lab: &'a Lab,
    name: &'a str,
}

impl<'a> LocalProject<'a> {
    fn new(lab: &'a Lab, name: &'a str) -> Self {
        lab.host(1).sh(&format!("mkdir /srv/{name}")).ok();
        Self { lab, name }
    }

    fn sh(&self, script: &str) -> Output {
        self.lab.host(1).sh(&format!("cd /srv/{}; {script}", self.name))
    }

    /// Each of `lines` is a service, or begins with `volumes:`.
    fn set(&self, lines: &[&str]) {
        let indent = |line: &&str| {
            if line.starts_with("volumes:") { format!("{line}\n") } else { format!("  {line}\n") }
        };
        let text = format!("{PRELUDE}{PLACES}services:\n{}", String::from_iter(lines.iter().map(indent)));
        self.sh(&format!("printf %s {} >compose.yaml", quoted(&text))).ok();
    }

    #[track_caller]
    fn deploy(&self, flags: &str) -> String {
        self.sh(&format!("swarmctl stack deploy {flags} 2>&1")).ok()
    }

    #[track_caller]
    fn task(&self, service: &str) -> TaskRow {
        self.lab.host(1).wait_running(&format!("{}_{service}", self.name), 1).remove(0)
    }

    #[track_caller]
    fn exec(&self, service: &str, script: &str) -> String {
        self.sh(&format!("swarmctl task exec {} sh -ec {}", self.task(service).id, quoted(script))).ok()
    }
}
