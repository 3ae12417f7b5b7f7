//! Lets a simulation answer in place of the program, which takes half a second a call. Release builds lack this module.
//!
//! The stand-in gets restic's command line and returns restic's output, so all else in this crate runs as usual.
//! Calls that stream their output still start the program.

use std::fs::File;
use std::process::Command;
use std::sync::OnceLock;

use crate::complaints::Complaints;
use crate::error::Error;
use crate::private_file::PrivateFile;

/// Returns the standard output, or else the error output. The file is the standard input, if the call has one in memory.
pub type StandIn = fn(&Command, Option<&File>) -> Result<Vec<u8>, String>;

static STAND_IN: OnceLock<StandIn> = OnceLock::new();

/// Replaces restic for the rest of this process.
pub fn install(stand_in: StandIn) {
    STAND_IN.get_or_init(|| stand_in);
}

/// Returns `None` if there is no stand-in.
pub(crate) fn run(command: &Command, files: &[PrivateFile]) -> Option<Result<Vec<u8>, Error>> {
    let stand_in = STAND_IN.get()?;
    let input = files.last().and_then(|file| File::open(&file.path).ok());

    let outcome = stand_in(command, input.as_ref());
    Some(outcome.map_err(|output| {
        let mut complaints = Complaints::default();
        let retry = output.lines().try_for_each(|line| complaints.note(line)).err();
        retry.unwrap_or_else(|| complaints.into_error(Some(1)))
    }))
}
