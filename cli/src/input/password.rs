//! Asks for a password on the controlling terminal, as `ssh` does, wherever the standard streams lead.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, IsTerminal as _, Read as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use nix::sys::termios::{LocalFlags, SetArg, Termios, tcgetattr, tcsetattr};
use tokio::sync::oneshot;

use super::text_file;

const MAX_FILE_BYTES: u64 = 64 << 10;

/// Reads a secret text from a file. `-` means standard input, or a prompt if that is a terminal.
pub async fn read(path: &Path, prompt: &str) -> Result<String> {
    if path != Path::new("-") {
        return text_file::read_at_most(path, MAX_FILE_BYTES);
    }
    if io::stdin().is_terminal() && can_ask() {
        return ask(prompt).await;
    }

    let mut bytes = Vec::new();
    io::stdin().take(MAX_FILE_BYTES).read_to_end(&mut bytes).context("cannot read standard input")?;
    text_file::decode(&bytes).map_err(|reason| anyhow!("cannot read standard input: {reason}"))
}

pub fn can_ask() -> bool {
    open_terminal().is_ok()
}

/// Turns the echo back on even if the future is dropped, as after Ctrl-C.
pub async fn ask(prompt: &str) -> Result<String> {
    let mut hidden = HiddenInput::new(open_terminal()?)?;
    hidden.terminal.write_all(prompt.as_bytes())?;

    let input = BufReader::new(hidden.terminal.try_clone()?);
    let (sender, line) = oneshot::channel();
    // A read of the terminal cannot be cancelled, so this thread may end only with the process.
    std::thread::spawn(move || sender.send(input.lines().next()));
    Ok(line.await?.context("no password was entered")??)
}

fn open_terminal() -> io::Result<File> {
    File::options().read(true).write(true).open("/dev/tty")
}

struct HiddenInput {
    terminal: File,
    original: Termios,
}

impl HiddenInput {
    fn new(terminal: File) -> nix::Result<Self> {
        let original = tcgetattr(&terminal)?;
        let mut hidden = original.clone();
        hidden.local_flags.remove(LocalFlags::ECHO);
        hidden.local_flags.insert(LocalFlags::ECHONL);

        tcsetattr(&terminal, SetArg::TCSAFLUSH, &hidden)?;
        Ok(Self { terminal, original })
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        // An error means that the terminal is gone.
        let _ = tcsetattr(&self.terminal, SetArg::TCSANOW, &self.original);
    }
}
