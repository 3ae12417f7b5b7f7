//! `swarm unlock`: unlocks a manager after a restart.

use std::io::{self, BufRead as _, IsTerminal as _};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use console::Term;
use proto::local::info_response::State;
use proto::local::{InfoRequest, UnlockRequest};

use crate::client::{Answer as _, Client};
use crate::input::text_file::trimmed;

#[derive(Debug, Args)]
pub struct Unlock {}

impl Unlock {
    pub async fn run(self, client: &Client) -> Result<()> {
        let info = client.node().info(InfoRequest::QUICK).await.answer()?;
        match info.state() {
            State::Locked => {}
            State::Inactive => bail!("this node is not part of a swarm"),
            _ => bail!("swarm is not locked"),
        }
        client.node().unlock(UnlockRequest { unlock_key: read_key()? }).await.answer()?;
        try_println!("Swarm unlocked.")?;
        Ok(())
    }
}

/// Reads the key from a terminal without showing it, or as a line from standard input.
fn read_key() -> Result<String> {
    if io::stdin().is_terminal() {
        let terminal = Term::stderr();
        terminal.write_str("Enter unlock key: ")?;
        let line = terminal.read_secure_line().context("cannot read the unlock key")?;
        return Ok(trimmed(&line).to_owned());
    }
    let mut line = Vec::new();
    io::stdin().lock().read_until(b'\n', &mut line).context("cannot read the unlock key")?;
    Ok(visible_ascii(&line))
}

/// Keeps the characters of which keys consist. What a file in another encoding has besides is left out: byte order
/// marks, the zero bytes of UTF-16 and the ends of lines.
fn visible_ascii(line: &[u8]) -> String {
    line.iter().copied().filter(u8::is_ascii_graphic).map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_read_from_a_line_in_any_encoding() {
        for line in
            [&b"SWMKEY-1-ab+/\r\n"[..], b"\xef\xbb\xbfSWMKEY-1-ab+/", b"\xff\xfeS\0W\0M\0KEY-1-ab+/\0\n"]
        {
            assert_eq!(visible_ascii(line), "SWMKEY-1-ab+/");
        }
    }
}
