//! Runs lego with a cleared environment.
//!
//! If this process dies, SIGPIPE ends lego at its next line of output.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use std::{env, io};

use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Command;
use tokio::time::timeout;

use crate::error::{Error, last_entry};
use crate::order::{Order, Version};
use crate::workspace::{ROOTS_FILE, Workspace, key_file};

const INHERITED: [&str; 7] =
    ["PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
const HELP_TIMEOUT: Duration = Duration::from_secs(120);
/// lego has its own timeouts, and waits up to an hour for the slowest providers.
const ORDER_TIMEOUT: Duration = Duration::from_secs(90 * 60);
const MAX_OUTPUT_BYTES: usize = 64 << 10;

struct Exit {
    status: ExitStatus,
    /// The end of both streams.
    output: String,
}

pub async fn check_installed() -> Result<(), Error> {
    version().await.map(drop)
}

/// Returns the certificate chain in PEM.
pub async fn obtain(order: &Order<'_>) -> Result<String, Error> {
    let version = version().await?;
    let workspace = Workspace::create(order, version)?;

    let mut lego = command();
    lego.args(order.arguments(version)?)
        .current_dir(workspace.path())
        .envs(order.credentials.variables())
        .stdin(key_file(order.account_key_der)?);
    if !order.directory_roots.is_empty() {
        lego.env("LEGO_CA_CERTIFICATES", ROOTS_FILE);
    }

    let Exit { status, output } = run(lego, ORDER_TIMEOUT).await?;
    match status.code() {
        Some(0) => Ok(workspace.read_chain()?),
        Some(_) if output.contains("unrecognized DNS provider") => {
            Err(Error::UnknownProvider(order.provider.into()))
        }
        Some(_) => Err(Error::Failed(last_entry(&order.credentials.redact(&output)))),
        None => Err(io::Error::other(status.to_string()).into()),
    }
}

async fn version() -> Result<Version, Error> {
    let mut lego = command();
    lego.arg("--help");
    Ok(Version::from_help(&run(lego, HELP_TIMEOUT).await?.output))
}

fn command() -> Command {
    let mut lego = Command::new("lego");
    lego.env_clear().envs(INHERITED.iter().filter_map(|name| Some((name, env::var_os(name)?))));
    lego.stdin(Stdio::null()).kill_on_drop(true);
    lego
}

async fn run(mut lego: Command, limit: Duration) -> Result<Exit, Error> {
    let (reader, writer) = io::pipe()?;
    lego.stdout(writer.try_clone()?).stderr(writer);
    let mut child = lego.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::NotInstalled,
        _ => error.into(),
    })?;
    // The command holds the pipe's writing end.
    drop(lego);

    let exit = async {
        let output = read_tail(Receiver::from_owned_fd(reader.into())?).await?;
        Ok(Exit { status: child.wait().await?, output })
    };
    timeout(limit, exit).await.map_err(|_| Error::TimedOut(limit))?
}

async fn read_tail(mut pipe: Receiver) -> io::Result<String> {
    let mut tail = Vec::new();
    while pipe.read_buf(&mut tail).await? > 0 {
        tail.drain(..tail.len().saturating_sub(MAX_OUTPUT_BYTES));
    }
    Ok(String::from_utf8_lossy(&tail).into())
}
