//! Pipes a file through sops.

use std::io::{self, Write as _};
use std::process::{Command, Stdio};
use std::thread;

use crate::file::Encrypted;

/// The exit codes of sops. Its messages are not passed on, since some of them quote keys and values.
const NO_KEY: i32 = 128;
const DAMAGED: [i32; 4] = [24, 25, 51, 52];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("it is encrypted with SOPS, but sops is not installed")]
    NotInstalled,
    #[error("it is encrypted with SOPS{}, and sops has no key for it", for_whom(.recipients))]
    NoKey { recipients: Vec<String> },
    #[error("it was changed after SOPS had encrypted it: restore it, and change it only with \"sops edit\"")]
    Damaged,
    #[error("sops cannot decrypt it ({0}): \"sops decrypt\" on the file says why")]
    Failed(std::process::ExitStatus),
    #[error("cannot run sops: {0}")]
    Io(#[from] io::Error),
}

fn for_whom(recipients: &[String]) -> String {
    if recipients.is_empty() { String::new() } else { format!(" for {}", recipients.join(", ")) }
}

impl Encrypted {
    /// `sops` is the program without arguments, in an environment in which it finds its keys.
    pub fn decrypt(&self, mut sops: Command) -> Result<Vec<u8>, Error> {
        let format = self.format.name();
        sops.args(["--decrypt", "--input-type", format, "--output-type", format, "/dev/stdin"]);
        sops.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());

        let mut child = sops.spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::NotInstalled,
            _ => error.into(),
        })?;
        let mut input = child.stdin.take().expect("its input is piped");
        let output = thread::scope(|scope| {
            // If sops ends early, its exit code says more than the broken pipe.
            scope.spawn(move || input.write_all(self.text.as_bytes()));
            child.wait_with_output()
        })?;

        match output.status.code() {
            Some(0) => Ok(output.stdout),
            Some(NO_KEY) => Err(Error::NoKey { recipients: self.recipients() }),
            Some(code) if DAMAGED.contains(&code) => Err(Error::Damaged),
            _ => Err(Error::Failed(output.status)),
        }
    }
}
