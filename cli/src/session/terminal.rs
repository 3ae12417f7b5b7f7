//! The user's terminal while it stands in for that of a container.

#![allow(unsafe_code, reason = "the C library's functions for terminals take pointers")]

use std::mem::MaybeUninit;

use anyhow::{Context as _, Result};
use console::Term;
use nix::errno::Errno;
use nix::libc::{STDIN_FILENO, TCSANOW, cfmakeraw, tcgetattr, tcsetattr, termios};

/// While this value lives, the terminal passes on each key as it is and echoes nothing.
pub struct RawMode {
    before: termios,
}

impl RawMode {
    pub fn enter() -> Result<Self> {
        let mut settings = MaybeUninit::zeroed();
        // SAFETY: The structure has only integers, so zeros are valid, and it outlives the call.
        let (status, before) =
            unsafe { (tcgetattr(STDIN_FILENO, settings.as_mut_ptr()), settings.assume_init()) };
        Errno::result(status).context("cannot read the settings of the terminal")?;
        let mut raw = before;
        // SAFETY: The pointer comes from a reference.
        unsafe { cfmakeraw(&mut raw) };
        apply(&raw).context("cannot change the settings of the terminal")?;
        Ok(Self { before })
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // It fails only if the terminal is gone.
        let _ = apply(&self.before);
    }
}

fn apply(settings: &termios) -> nix::Result<()> {
    // SAFETY: The pointer comes from a reference.
    Errno::result(unsafe { tcsetattr(STDIN_FILENO, TCSANOW, settings) }).map(drop)
}

/// The rows and columns of the terminal that shows the output, if there is one.
pub fn size() -> Option<(u16, u16)> {
    Term::stdout().size_checked()
}
