//! `dial-stdio`: connects standard input and output to the daemon, for a client that comes through `ssh`.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Write as _};
use std::net::Shutdown;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

use anyhow::{Result, bail};
use clap::Args;
use proto::http2::MAX_FRAME_BYTES;

use crate::client::host::{Host, HostOptions};
use crate::client::{self, ssh};
use crate::exit;

#[derive(Debug, Args)]
pub struct DialStdio {
    /// Connect to the Engine API
    #[arg(long)]
    engine: bool,
}

impl DialStdio {
    pub fn run(self, host: &HostOptions) -> Result<()> {
        let (Host::Socket(socket), _) = host.resolve()? else { bail!("dial-stdio needs --host unix://PATH") };
        let socket = if self.engine { client::engine_socket(&socket) } else { socket };
        // The usual handle would hold back everything after the last line break.
        let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);

        let from_daemon = match UnixStream::connect(&socket) {
            Ok(stream) => stream,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                output.write_all(ssh::NO_DAEMON)?;
                return exit::with_code(1);
            }
            Err(error) => return Err(client::connection_error(&socket, &error)),
        };
        let to_daemon = from_daemon.try_clone()?;
        output.write_all(&[ssh::READY])?;

        // A read of standard input cannot be cancelled, so this thread ends with the process.
        std::thread::spawn(move || {
            let _ = copy(&mut io::stdin(), &mut &to_daemon);
            to_daemon.shutdown(Shutdown::Write)
        });
        // The client reports a broken connection.
        let _ = copy(&mut &from_daemon, &mut output);
        Ok(())
    }
}

/// The trait objects keep `io::copy` from using splice(2), which locks the pipe to `sshd` while it waits for data.
fn copy(from: &mut dyn io::Read, to: &mut dyn io::Write) -> io::Result<u64> {
    io::copy(&mut BufReader::with_capacity(MAX_FRAME_BYTES as usize, from), to)
}
