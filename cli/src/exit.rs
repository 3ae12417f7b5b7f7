//! Exit codes of the commands that run a program in a container, which end with the code of that program.

use anyhow::{Error, Result};

/// The program was not started, for a reason that does not lie in it.
pub const NOT_STARTED: u8 = 125;
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// An error that chooses the exit code. Without a cause, nothing is printed.
#[derive(Debug, thiserror::Error)]
#[error("exit code {code}")]
pub struct Exit {
    pub code: u8,
    pub cause: Option<Error>,
}

/// Ends the command with the exit code of a program.
pub fn with_code(code: i64) -> Result<()> {
    match code {
        0 => Ok(()),
        code => Err(Exit { code: u8::try_from(code).unwrap_or(u8::MAX), cause: None }.into()),
    }
}

/// Gives an error the exit code `code`, unless it has one.
pub fn or_code(error: Error, code: u8) -> Error {
    if error.is::<Exit>() { error } else { Exit { code, cause: Some(error) }.into() }
}

/// Gives the error of a start the exit code that a shell has for it. The API has only the words of the runtime.
pub fn of_failed_start(error: Error) -> Error {
    let message = error.to_string().to_lowercase();
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
    if says(&["executable file not found", "no such file or directory"]) {
        or_code(error, NOT_FOUND)
    } else if says(&["permission denied", "is a directory"]) {
        or_code(error, NOT_EXECUTABLE)
    } else {
        error
    }
}
