//! A process that thaws containers if swarmd dies or hangs during a freeze.
//!
//! It is `swarm-logger`, called by the name `swarm-thaw` with a time in milliseconds and the freezers' files.
//! It thaws when that time has passed, or when its standard input closes.

use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::SigSet;

use super::control::Control;

const NAME: &str = "swarm-thaw";
/// The time past the limit in which swarmd can still thaw by itself.
const GRACE: Duration = Duration::from_millis(500);

/// Dropping it ends the process.
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Returns once the process is ready.
    pub fn start(logger: &Path, controls: &[Control], limit: Duration) -> io::Result<Self> {
        let mut command = Command::new(logger);
        command.arg0(NAME).arg((limit + GRACE).as_millis().to_string());
        command.args(controls.iter().map(|control| &control.0));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);

        let explain = |error| io::Error::other(format!("{} does not start: {error}", logger.display()));
        let mut watchdog = Self(command.spawn().map_err(explain)?);
        let mut output = watchdog.0.stdout.take().expect("it is piped");
        output.read_exact(&mut [0]).map_err(explain)?;
        Ok(watchdog)
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    pub fn is_waiting(&mut self) -> bool {
        matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // An error means that the process has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// `None` if this program was called by another name.
pub(crate) fn run() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    arguments.next().filter(|name| name == NAME)?;
    let limit_ms: u32 = arguments.next()?.to_str()?.parse().ok()?;
    let limit = PollTimeout::try_from(limit_ms).unwrap_or(PollTimeout::MAX);

    // Whatever fails here, thawing is the answer.
    let _ = wait(limit);
    arguments.for_each(|file| Control(file.into()).thaw());
    Some(ExitCode::SUCCESS)
}

fn wait(limit: PollTimeout) -> io::Result<()> {
    SigSet::all().thread_block()?;
    io::stdout().write_all(b"\n")?;

    let input = io::stdin();
    poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], limit)?;
    Ok(())
}
