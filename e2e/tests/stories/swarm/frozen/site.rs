//! The surroundings of a frozen swarm, which are the same when it is frozen and when it is opened.

use e2e::{Background, Host, Lab, Output, TIMEOUT};

use super::Release;

pub const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/releases");

pub struct Site<'a> {
    pub lab: &'a Lab,
    pub release: Release,
    _stand_in: Background,
}

impl<'a> Site<'a> {
    pub fn new(lab: &'a Lab, release: Release) -> Self {
        let stand_in = lab.host(1).start_program("python3", &[&format!("{FOLDER}/stand_in.py")]);
        let site = Self { lab, release, _stand_in: stand_in };
        for host in lab.hosts() {
            site.sh(host, "mount_shared_folders").ok();
        }
        site.sh(lab.host(1), "install_plugin").ok();
        site
    }

    /// Runs a script with the functions of `common.sh`.
    pub fn sh(&self, host: &Host, script: &str) -> Output {
        let variables = format!("MINOR={} RELEASES={FOLDER}", self.release.minor);
        host.sh_within(10 * TIMEOUT, &format!("{variables}; . {FOLDER}/common.sh\n{script}"))
    }

    /// Runs a script with the functions of this `file` too.
    pub fn call(&self, host: &Host, file: &str, script: &str) -> Output {
        self.sh(host, &format!(". {FOLDER}/{file}\n{script}"))
    }
}
