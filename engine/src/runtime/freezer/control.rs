//! The freezer of one cgroup, in version 1 or 2.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;

use nix::errno::Errno;

/// The path of `freezer.state` or `cgroup.freeze`.
pub(super) struct Control(pub PathBuf);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// At least one process is not frozen yet.
    Running,
    Frozen,
    Gone,
}

impl Control {
    pub fn state(&self) -> io::Result<State> {
        let (file, frozen) = if self.is_v2() {
            (self.0.with_file_name("cgroup.events"), "frozen 1")
        } else {
            (self.0.clone(), "FROZEN")
        };
        match fs::read_to_string(file) {
            Ok(text) if text.lines().any(|line| line == frozen) => Ok(State::Frozen),
            Ok(_) => Ok(State::Running),
            Err(error) if is_gone(&error) => Ok(State::Gone),
            Err(error) => Err(error),
        }
    }

    pub fn request_freeze(&self) -> io::Result<()> {
        self.write(if self.is_v2() { "1" } else { "FROZEN" })
    }

    pub fn thaw(&self) {
        if let Err(error) = self.write(if self.is_v2() { "0" } else { "THAWED" }) {
            tracing::error!(%error, file = %self.0.display(), "cannot thaw a container");
        }
    }

    fn write(&self, value: &str) -> io::Result<()> {
        let file = File::options().write(true).open(&self.0);
        match file.and_then(|mut file| file.write_all(value.as_bytes())) {
            Err(error) if is_gone(&error) => Ok(()),
            written => written,
        }
    }

    fn is_v2(&self) -> bool {
        self.0.ends_with("cgroup.freeze")
    }
}

/// A file that was opened before its cgroup was removed answers with ENODEV.
fn is_gone(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(Errno::ENODEV as i32)
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::{Duration, Instant};

    use super::*;

    fn mounted_freezers() -> Vec<(PathBuf, &'static str)> {
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
        let freezer = |line: &str| match Vec::from_iter(line.split(' '))[..] {
            [_, root, "cgroup2", ..] => Some((root.into(), "cgroup.freeze")),
            [_, root, "cgroup", options, ..] if options.contains("freezer") => {
                Some((root.into(), "freezer.state"))
            }
            _ => None,
        };
        mounts.lines().filter_map(freezer).collect()
    }

    fn reaches(control: &Control, state: State) -> bool {
        let deadline = Instant::now() + Duration::from_secs(30);
        while control.state().unwrap() != state && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
        control.state().unwrap() == state
    }

    #[test]
    fn each_mounted_version_freezes_and_thaws() {
        let freezers = mounted_freezers();
        assert!(!freezers.is_empty());

        for (root, file) in freezers {
            let group = root.join(format!("swarmd-test-freezer-{}", std::process::id()));
            let control = Control(group.join(file));
            let mut child = Command::new("sleep").arg("100").spawn().unwrap();
            fs::create_dir(&group).unwrap();
            fs::write(group.join("cgroup.procs"), child.id().to_string()).unwrap();

            control.request_freeze().unwrap();
            let was_frozen = reaches(&control, State::Frozen);
            control.thaw();
            assert!(was_frozen && reaches(&control, State::Running), "{file}");

            child.kill().unwrap();
            child.wait().unwrap();
            fs::remove_dir(&group).unwrap();
            assert_eq!(control.state().unwrap(), State::Gone);
        }
    }
}
