//! Asks before a command removes or stops many objects.

use std::io::IsTerminal as _;

use anyhow::{Result, bail};
use console::Term;

/// Returns whether the user agrees to remove `objects`, such as "all stopped containers".
pub fn removal_of(objects: &str) -> Result<bool> {
    ask(&format!("This removes {objects}."))
}

/// Returns whether the user agrees to what the sentence `announcement` says.
pub fn ask(announcement: &str) -> Result<bool> {
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation, since standard input is not a terminal: use --force");
    }
    let terminal = Term::stderr();
    terminal.write_str(&format!("{announcement} Continue? [y/N] "))?;
    Ok(matches!(terminal.read_line()?.trim(), "y" | "Y" | "yes"))
}
