//! Asks whether a revert may use up its copy, when the node has no room for a duplicate.

use std::io::IsTerminal as _;

use anyhow::{Error, Result, ensure};

use crate::client::refusal::Refusal;
use crate::input::confirm;
use crate::output::warning::warn;

/// Succeeds if the request is to be repeated with `consume`. `--force` skips the question, but is no yes.
pub fn offer(error: Error, is_forced: bool) -> Result<()> {
    let can_ask = !is_forced && std::io::stdin().is_terminal();
    let shortage = error.downcast_ref::<Refusal>().filter(|it| can_ask && it.cause.field == "consume");
    let Some(shortage) = shortage else { return Err(error) };

    warn(&shortage.cause.reason);
    let question = "The copy itself can become the live data. You cannot return to it a second time then.";
    ensure!(confirm::ask(question)?, "nothing has changed");
    Ok(())
}
