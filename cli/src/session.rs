//! Connects the standard streams of this process with those of a process in a container.
//!
//! A session ends when the output does. The end of the input is passed on by closing that half of the connection.

mod detach_keys;
mod signals;
mod terminal;

use std::future::pending;
use std::io::{self, IsTerminal as _, Read as _};

use anyhow::{Result, ensure};
use nix::errno::Errno;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

pub use self::detach_keys::DetachKeys;
pub use self::signals::Signals;
use self::terminal::RawMode;
use crate::client::engine_api::frames::Printer;
use crate::client::engine_api::{EngineApi, Stream};

/// The capacity of a pipe.
const BUFFER_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct Session {
    tty: bool,
    stdin: bool,
    detach_keys: DetachKeys,
}

#[derive(Debug, PartialEq, Eq)]
pub enum End {
    OutputClosed,
    Detached,
}

impl Session {
    /// `tty`: the process has a terminal. `stdin`: it gets the input of this process.
    pub fn new(tty: bool, stdin: bool, detach_keys: DetachKeys) -> Result<Self> {
        // The first words are those of Docker, for which people search.
        ensure!(
            !(tty && stdin) || io::stdin().is_terminal(),
            "the input device is not a TTY: input for a container's terminal must come from a terminal"
        );
        Ok(Self { tty, stdin, detach_keys })
    }

    /// Returns whether both the input and the output of this process are a terminal.
    pub fn is_on_terminal() -> bool {
        io::stdin().is_terminal() && io::stdout().is_terminal()
    }

    pub const fn has_stdin(&self) -> bool {
        self.stdin
    }

    pub const fn has_tty(&self) -> bool {
        self.tty
    }

    pub const fn detach_keys(&self) -> &DetachKeys {
        &self.detach_keys
    }

    /// The size with which the terminal of the process begins: rows and columns.
    pub fn console_size(&self) -> Option<(u16, u16)> {
        terminal::size().filter(|_| self.tty)
    }

    /// Copies input and output. `resize` is the path at which the API changes the size of the process's terminal.
    ///
    /// The user's terminal has its settings back when the future ends or is dropped.
    pub async fn relay(&self, api: &EngineApi, stream: Stream, resize: &[&str]) -> Result<End> {
        let _raw = (self.tty && self.stdin).then(RawMode::enter).transpose()?;
        let (output, input) = tokio::io::split(stream);
        tokio::select! {
            printed = self.print_output(api, output) => printed.map(|()| End::OutputClosed),
            () = self.send_input_until_detached(input), if self.stdin => Ok(End::Detached),
            Err(error) = follow_size(api, resize), if self.tty => Err(error.into()),
        }
    }

    async fn print_output(&self, api: &EngineApi, mut output: ReadHalf<Stream>) -> Result<()> {
        let (mut printer, mut buffer) = (Printer::new(self.tty), vec![0; BUFFER_BYTES]);
        loop {
            match output.read(&mut buffer).await {
                Ok(0) => return Ok(()),
                Ok(length) => printer.print(&buffer[..length]).await?,
                // The process has ended before it has read all of its input. Only a socket has this number: a tunnel
                // that is reset has lost output.
                Err(error) if error.raw_os_error() == Some(Errno::ECONNRESET as i32) => return Ok(()),
                Err(_) => return Err(api.broken()),
            }
        }
    }

    async fn send_input_until_detached(&self, mut input: WriteHalf<Stream>) {
        let (mut chunks, mut scanner) = (read_stdin(), self.detach_keys.scanner());
        while let Some(chunk) = chunks.recv().await {
            let (chunk, detached) = if self.tty { scanner.scan(&chunk) } else { (chunk, false) };
            // A process may stop reading, and its output still counts.
            if input.write_all(&chunk).await.is_err() {
                break;
            }
            if detached {
                return;
            }
        }
        let _ = input.shutdown().await;
        pending::<()>().await;
    }
}

/// Reads on a thread that ends with the process. The runtime would wait for a read of its own before it ends, and so
/// for the user to press a key.
fn read_stdin() -> mpsc::Receiver<Vec<u8>> {
    let (sender, chunks) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(length @ 1..) = io::stdin().read(&mut buffer) {
            if sender.blocking_send(buffer[..length].to_vec()).is_err() {
                return;
            }
        }
    });
    chunks
}

/// Keeps the terminal of the process at the size of the user's.
async fn follow_size(api: &EngineApi, resize: &[&str]) -> io::Result<()> {
    let mut changes = signal(SignalKind::window_change())?;
    loop {
        if let Some((rows, columns)) = terminal::size() {
            // The process may have ended already.
            let _ = api.post(resize).query("h", rows).query("w", columns).call().await;
        }
        if changes.recv().await.is_none() {
            return Ok(());
        }
    }
}
