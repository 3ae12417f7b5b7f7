//! Passes the output of a container from its logger to attached clients, byte for byte and as soon as it is written.
//!
//! The logger listens on a unix socket. It sends frames of a kind (one byte), a length (four bytes, big-endian) and the data.
//! A client gets all output that is written after its first frame. Loggers outlive upgrades, so the frames must not change.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, BufReader};

use super::LogSource;

/// A client that takes no output holds the container up for this time, and is then disconnected.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause after a client could not be accepted, for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const SOCKET: &str = "attach.sock";

const ATTACHED: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const END: u8 = 3;

/// A part of the output, which may begin and end anywhere in a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    pub source: LogSource,
    pub data: Vec<u8>,
}

/// It ends with an error if output was lost.
pub type Output = BoxStream<'static, io::Result<Chunk>>;

/// The logger's side.
pub(super) struct Broadcast {
    listener: UnixListener,
    /// `None` after the end of the output.
    clients: Mutex<Option<Vec<Arc<UnixStream>>>>,
}

impl Broadcast {
    pub(super) fn bind(directory: &Path) -> io::Result<Self> {
        let directory = File::open(directory)?;
        // An earlier run of the container may have left its socket.
        let _ = std::fs::remove_file(address(&directory));
        let listener = UnixListener::bind(address(&directory))?;
        Ok(Self { listener, clients: Mutex::new(Some(Vec::new())) })
    }

    /// Becomes readable when a client connects.
    pub(super) fn listener(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }

    /// Accepts clients as long as the process runs.
    pub(super) fn serve(&self) {
        loop {
            self.accept();
        }
    }

    pub(super) fn accept(&self) {
        let Ok((mut client, _)) = self.listener.accept() else { return std::thread::sleep(ACCEPT_PAUSE) };
        let mut clients = self.clients.lock();
        let Some(clients) = clients.as_mut() else { return };
        // A container without output would never notice the clients that have left.
        clients.retain(|client| is_connected(client));
        // The buffer of a new socket is empty, so this does not block.
        let greeted = client.write_all(&frame(ATTACHED, &[]));
        if greeted.and_then(|()| client.set_write_timeout(Some(STALL_TIMEOUT))).is_ok() {
            clients.push(Arc::new(client));
        }
    }

    pub(super) fn send(&self, source: LogSource, data: &[u8]) {
        let clients = self.clients.lock().clone().unwrap_or_default();
        if clients.is_empty() {
            return;
        }
        let frame = frame(if source == LogSource::Stdout { STDOUT } else { STDERR }, data);
        for client in clients {
            if (&*client).write_all(&frame).is_err() {
                let mut clients = self.clients.lock();
                clients.iter_mut().for_each(|all| all.retain(|other| !Arc::ptr_eq(other, &client)));
            }
        }
    }

    pub(super) fn end(&self) {
        let clients = self.clients.lock().take();
        for client in clients.unwrap_or_default() {
            // The client may have left.
            let _ = (&*client).write_all(&frame(END, &[]));
        }
    }
}

/// Returns once the logger sends all further output. Fails if no logger runs.
pub(crate) async fn connect(directory: &Path) -> io::Result<Output> {
    let directory = File::open(directory)?;
    let mut socket = BufReader::new(tokio::net::UnixStream::connect(address(&directory)).await?);
    read_frame(&mut socket).await?;
    let lost = |_| {
        io::Error::other(format!(
            "output is missing: it was not read for {STALL_TIMEOUT:?}, or the logger was killed"
        ))
    };
    let output = async_stream::try_stream! {
        loop {
            match read_frame(&mut socket).await.map_err(lost)? {
                (STDOUT, data) => yield Chunk { source: LogSource::Stdout, data },
                (STDERR, data) => yield Chunk { source: LogSource::Stderr, data },
                _ => break,
            }
        }
    };
    Ok(output.boxed())
}

/// The address of a socket has at most 107 bytes, which the path of a container's directory may exceed.
fn address(directory: &File) -> String {
    format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd())
}

/// Clients send nothing, so only the end of the connection can be read.
fn is_connected(client: &UnixStream) -> bool {
    recv(client.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT) == Err(Errno::EAGAIN)
}

fn frame(kind: u8, data: &[u8]) -> Vec<u8> {
    let length = u32::try_from(data.len()).expect("the data is that of one read from a pipe");
    [&[kind][..], &length.to_be_bytes(), data].concat()
}

async fn read_frame(socket: &mut BufReader<tokio::net::UnixStream>) -> io::Result<(u8, Vec<u8>)> {
    let kind = socket.read_u8().await?;
    let mut data = vec![0; socket.read_u32().await? as usize];
    socket.read_exact(&mut data).await?;
    Ok((kind, data))
}
