//! Converts the options of volume copies, and names volumes in the commands to nodes.

use std::time::Duration;

use super::Error;
use super::scalar::{duration, duration_out, each, id};
use crate::copy;
use crate::model::{CopyId, CopyOptions, FreezeOptions, Hook, Volume};

const MAX_HOOKS: usize = 32;
const MAX_COMMAND_BYTES: usize = 8 << 10;
const LONGEST_PAUSE: Duration = Duration::from_hours(1);
const LONGEST_HOOK: Duration = Duration::from_hours(24);

impl TryFrom<copy::CopyOptions> for CopyOptions {
    type Error = Error;

    fn try_from(options: copy::CopyOptions) -> Result<Self, Error> {
        let freeze = FreezeOptions {
            max_pause: limit_in("max_pause", options.max_pause, LONGEST_PAUSE, "1 ms to 1 hour")?,
            before: hooks_in("before", options.before)?,
            after: hooks_in("after", options.after)?,
        };

        match options.stop {
            false => Ok(Self::Freeze(freeze)),
            true if freeze == FreezeOptions::default() => Ok(Self::Stop),
            true => Err(Error::invalid("stop", true, "either stopping, or a pause limit and commands")),
        }
    }
}

impl From<&CopyOptions> for copy::CopyOptions {
    fn from(options: &CopyOptions) -> Self {
        match options {
            CopyOptions::Stop => Self { stop: true, ..Self::default() },
            CopyOptions::Freeze(freeze) => Self {
                stop: false,
                max_pause: freeze.max_pause.and_then(duration_out),
                before: freeze.before.iter().map(hook_out).collect(),
                after: freeze.after.iter().map(hook_out).collect(),
            },
        }
    }
}

fn hooks_in(field: &str, hooks: Vec<copy::Hook>) -> Result<Vec<Hook>, Error> {
    if hooks.len() > MAX_HOOKS {
        return Err(Error::invalid(field, hooks.len(), "at most 32 commands"));
    }
    each(field, hooks, hook_in)
}

fn hook_in(hook: copy::Hook) -> Result<Hook, Error> {
    if hook.command.first().is_none_or(String::is_empty) {
        return Err(Error::missing("command"));
    }
    // The error does not quote the command, which may contain a password.
    let line = hook.command.join(" ");
    if line.len() > MAX_COMMAND_BYTES || line.contains('\0') {
        return Err(Error::invalid("command", format!("{} bytes", line.len()), "at most 8 KiB without NUL"));
    }

    Ok(Hook {
        service: id("service", hook.service)?,
        command: hook.command,
        timeout: limit_in("timeout", hook.timeout, LONGEST_HOOK, "1 ms to 24 hours")?,
    })
}

fn hook_out(hook: &Hook) -> copy::Hook {
    copy::Hook {
        service: hook.service.clone(),
        command: hook.command.clone(),
        timeout: hook.timeout.and_then(duration_out),
    }
}

fn limit_in(
    field: &str,
    value: Option<prost_types::Duration>,
    longest: Duration,
    expected: &'static str,
) -> Result<Option<Duration>, Error> {
    match duration(field, value)? {
        Some(limit) if !(Duration::from_millis(1)..=longest).contains(&limit) => {
            Err(Error::invalid(field, format!("{limit:?}"), expected))
        }
        limit => Ok(limit),
    }
}

impl From<&Volume> for copy::VolumeRef {
    fn from(volume: &Volume) -> Self {
        Self { name: volume.id.to_string(), host_path: volume.kind.host_path().unwrap_or_default().into() }
    }
}

impl copy::SideCopyRef {
    pub fn new(volume: &Volume, id: &CopyId) -> Self {
        Self { volume: Some(volume.into()), id: id.to_string() }
    }

    pub fn volume_name(&self) -> &str {
        self.volume.as_ref().map_or("", |volume| &volume.name)
    }
}
