//! The program `swarm-logger`, which saves the output of one container and passes it to attached clients and to the
//! destination of its log driver. It ends with the container.
//!
//! Usually containerd's shim starts it. The shim passes the container's pipes as descriptors 3 and 4, and waits for a byte on
//! descriptor 5. The settings are arguments of the form `key value`, which the shim takes from the query of the `binary://`
//! address. Such a container can have a standard input only with a terminal. For the others that need one, swarmd starts the
//! logger on named pipes, and waits for a byte on its standard output.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::SystemTime;

use nix::sys::signal::{SigSet, Signal};
use parking_lot::Mutex;

use super::live::Broadcast;
use super::pipes::{self, Pipe, Sink};
use super::remote::{self, Forwarder};
use super::writer::{Limits, Writer};
use super::{LogSource, files};

const STDOUT: &str = "/proc/self/fd/3";
const STDERR: &str = "/proc/self/fd/4";
const READY: &str = "/proc/self/fd/5";

#[derive(Default)]
struct Settings {
    directory: PathBuf,
    limits: Limits,
    compress: bool,
    /// No files are written.
    discard: bool,
    /// The file with the [`remote::Settings`]. They may have values of variables, which arguments would show to all users.
    remote: Option<PathBuf>,
    /// The directory of the socket for attached clients.
    attach: Option<PathBuf>,
    /// The named pipes of the output, in place of the shim's descriptors.
    stdout: Option<PathBuf>,
    stderr: Option<PathBuf>,
    /// A terminal has one stream. The shim keeps the pipe of the other open after the container has ended.
    has_terminal: bool,
}

/// Returns when both outputs of the container have ended.
pub fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("swarm-logger: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> io::Result<()> {
    // The shim sends SIGTERM when the container is removed. The pipes have ended before, but the data in them must
    // still be written.
    SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT]).thread_block()?;
    let settings = settings(std::env::args().skip(1))?;
    // The descriptors are opened again by their path, since only unsafe code can take them over by number.
    let stdout = Pipe::open(LogSource::Stdout, settings.stdout.as_deref().unwrap_or(STDOUT.as_ref()))?;
    let stderr = Pipe::open(LogSource::Stderr, settings.stderr.as_deref().unwrap_or(STDERR.as_ref()))?;
    let output = Output::open(&settings)?;
    let broadcast = settings.attach.as_deref().map(Broadcast::bind).transpose()?.map(Arc::new);
    match settings.stdout {
        Some(_) => io::stdout().write_all(b"\n")?,
        None => File::options().write(true).open(READY)?.write_all(b"1")?,
    }
    let pipes = std::iter::once(stdout).chain((!settings.has_terminal).then_some(stderr));
    pipes::copy(pipes.collect(), broadcast.as_ref(), &output)?;
    broadcast.iter().for_each(|broadcast| broadcast.end());
    output.finish();
    Ok(())
}

/// The files and the destination.
struct Output {
    /// `None` if no files are written, or no more.
    writer: Arc<Mutex<Option<Writer>>>,
    forwarder: Option<Forwarder>,
    /// Readers wait for the end of the container, also if it has no files.
    lock: files::Lock,
}

impl Output {
    fn open(settings: &Settings) -> io::Result<Self> {
        let lock = files::Lock::acquire(&settings.directory)?;
        let open = || Writer::open(&settings.directory, settings.limits, settings.compress);
        let writer = Arc::new(Mutex::new((!settings.discard).then(open).transpose()?));
        let forwarder = settings.remote.as_deref().and_then(|path| {
            let shared = writer.clone();
            let report: remote::Report = Arc::new(move |line: &str| {
                if let Some(writer) = shared.lock().as_mut() {
                    writer.write(LogSource::Stderr, SystemTime::now(), line.as_bytes());
                }
            });
            let started = remote::Settings::load(path).and_then(|remote| remote.start(report.clone()));
            // The container would die of its next write if the logger ended.
            started.map_err(|error| report(&format!("swarm-logger: no output is sent: {error}\n"))).ok()
        });
        Ok(Self { writer, forwarder, lock })
    }

    fn finish(self) {
        if let Some(forwarder) = self.forwarder {
            forwarder.finish();
        }
        drop(self.writer.lock().take());
        self.lock.finish();
    }
}

impl Sink for Output {
    fn write(&self, source: LogSource, text: &[u8]) {
        // The time is taken under the lock, so that the lines and the reports of the forwarder are in the order of their times.
        let mut writer = self.writer.lock();
        let time = SystemTime::now();
        if let Some(writer) = writer.as_mut() {
            writer.write(source, time, text);
        }
        if let Some(forwarder) = &self.forwarder {
            forwarder.push(source, time, text);
        }
    }

    fn has_unreported_loss(&self) -> bool {
        self.writer.lock().as_ref().is_some_and(Writer::has_unreported_loss)
    }

    fn report_loss(&self) {
        if let Some(writer) = self.writer.lock().as_mut() {
            // The writer keeps the count until the note is written.
            let _ = writer.note_loss(SystemTime::now());
        }
    }
}

fn settings(mut arguments: impl Iterator<Item = String>) -> io::Result<Settings> {
    let mut settings = Settings::default();
    while let (Some(key), Some(value)) = (arguments.next(), arguments.next()) {
        let number =
            || value.parse::<u64>().map_err(|_| invalid(&format!("{key} {value:?} is not a number")));
        match key.as_str() {
            "dir" => settings.directory = value.into(),
            "max-size" => settings.limits.max_bytes = number()?,
            "max-file" => settings.limits.max_files = usize::try_from(number()?).unwrap_or(usize::MAX).max(1),
            "compress" => settings.compress = value == "true",
            "discard" => settings.discard = value == "true",
            "remote" => settings.remote = Some(value.into()),
            "attach" => settings.attach = Some(value.into()),
            "stdout" => settings.stdout = Some(value.into()),
            "stderr" => settings.stderr = Some(value.into()),
            "terminal" => settings.has_terminal = value == "true",
            _ => return Err(invalid(&format!("unknown setting {key}"))),
        }
    }
    if settings.directory.as_os_str().is_empty() {
        return Err(invalid("dir is missing"));
    }
    Ok(settings)
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason.to_owned())
}
