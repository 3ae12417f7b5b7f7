//! Runs one git without privileges, configuration or a terminal, and with limits on its time, memory and output.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::process::Stdio;
use std::time::Duration;

use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::stat::{Mode, umask};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{self, Pid, Resource, Rlimit, Signal};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};

use crate::error::Error;
use crate::{GROUP, USER};

const INHERITED: [&str; 9] = [
    "PATH",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "all_proxy",
    "no_proxy",
];
const ENVIRONMENT: [(&str, &str); 4] =
    [("HOME", "/nonexistent"), ("LC_ALL", "C"), ("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_TERMINAL_PROMPT", "0")];
const SETTINGS: [&str; 5] = [
    "core.hooksPath=/dev/null",
    "maintenance.auto=false",
    "gc.auto=0",
    // Many small objects would take a page each.
    "fetch.unpackLimit=1",
    "protocol.allow=never",
];
/// A few bytes of a pack can unfold into any number.
const MAX_MEMORY_BYTES: u64 = 1 << 30;
const MAX_OUTPUT_BYTES: u64 = 64 << 20;
const MAX_MESSAGE_BYTES: u64 = 64 << 10;

/// The variables of this process that git gets.
pub fn inherited_environment() -> impl Iterator<Item = (&'static str, OsString)> {
    INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)))
}

pub(crate) struct Git {
    pub command: Command,
    /// Files in memory, which git inherits.
    files: Vec<File>,
}

/// Kills git with its helpers, unless it has been waited for.
struct Running(Child);

impl Git {
    pub fn new() -> Self {
        let mut command = Command::new("git");
        command.env_clear().envs(ENVIRONMENT).current_dir("/");
        command.envs(inherited_environment());
        command.uid(USER).gid(GROUP).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());

        let mut git = Self { command, files: Vec::new() };
        SETTINGS.iter().for_each(|setting| git.set(setting));
        git
    }

    pub fn set(&mut self, setting: &str) {
        self.command.args(["-c", setting]);
    }

    /// Returns the number of a descriptor from which git and its helpers can read `content`.
    pub fn pass(&mut self, content: &str) -> io::Result<i32> {
        let mut file = File::from(memfd_create(c"git", MFdFlags::MFD_CLOEXEC)?);
        file.write_all(content.as_bytes())?;
        file.set_permissions(Permissions::from_mode(0o400))?;
        fchown(&file, Some(USER), Some(GROUP))?;
        Ok(self.files.push_mut(file).as_raw_fd())
    }

    /// Returns the standard output.
    pub async fn run<A: AsRef<OsStr>>(mut self, arguments: &[A], limit: Duration) -> Result<Vec<u8>, Error> {
        self.command.args(arguments);
        let Running(child) = &mut self.spawn()?;
        let stdout = child.stdout.take().expect("its output is piped");
        let stderr = child.stderr.take().expect("its output is piped");

        let ending = async {
            let (output, messages) =
                tokio::try_join!(read(stdout, MAX_OUTPUT_BYTES), read(stderr, MAX_MESSAGE_BYTES))?;
            let is_success = child.wait().await?.success();
            if is_success { Ok(output) } else { Err(Error::of_output(&String::from_utf8_lossy(&messages))) }
        };
        tokio::time::timeout(limit, ending).await.map_err(|_| Error::TimedOut(limit))?
    }

    #[expect(
        unsafe_code,
        reason = "only the child can keep descriptors and ask for a signal at its parent's death"
    )]
    fn spawn(self) -> Result<Running, Error> {
        let Self { mut command, files } = self;
        let prepare = move || {
            files.iter().try_for_each(|file| fcntl_setfd(file, FdFlags::empty()))?;
            umask(Mode::S_IWGRP | Mode::S_IWOTH);

            let limit = |bytes| Rlimit { current: Some(bytes), maximum: Some(bytes) };
            process::setrlimit(Resource::Data, limit(MAX_MEMORY_BYTES))?;
            process::setrlimit(Resource::Core, limit(0))?;
            Ok(process::set_parent_process_death_signal(Some(Signal::KILL))?)
        };
        // SAFETY: the closure only makes system calls, and neither allocates nor locks.
        unsafe { command.pre_exec(prepare) };

        command.spawn().map(Running).map_err(|error| match error.kind() {
            // The search also fails in this way at a folder of the PATH that only root may enter.
            io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied => Error::NotInstalled,
            _ => error.into(),
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = process::kill_process_group(group, Signal::KILL);
        }
    }
}

async fn read(pipe: impl AsyncRead + Unpin, max_bytes: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    if pipe.take(max_bytes).read_to_end(&mut bytes).await? as u64 == max_bytes {
        return Err(Error::Other("the server has sent too much text".into()));
    }
    Ok(bytes)
}
