//! The user's terminal while it stands in for that of a container.

use std::io;

use anyhow::{Context as _, Result};
use console::Term;
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};

/// While this value lives, the terminal passes on each key as it is and echoes nothing.
pub struct RawMode {
    before: Termios,
}

impl RawMode {
    pub fn enter() -> Result<Self> {
        let before = tcgetattr(io::stdin()).context("cannot read the settings of the terminal")?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(io::stdin(), SetArg::TCSANOW, &raw)
            .context("cannot change the settings of the terminal")?;
        Ok(Self { before })
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // It fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, &self.before);
    }
}

/// The rows and columns of the terminal that shows the output, if there is one.
pub fn size() -> Option<(u16, u16)> {
    Term::stdout().size_checked()
}
