//! The encoding of streams, spools, journals and indexes.
//!
//! A frame is a header, a message in postcard's format, and raw data. The header holds the two lengths and a
//! checksum. The reader always knows when to stop, so any end of the input is an error.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use twox_hash::XxHash3_64;

use crate::error::{Context, Error, Result};

/// The limit for a frame's message, and also for its data.
const MAX_BYTES: usize = 2 << 20;
const HEADER_BYTES: usize = 16;
const BUFFER_BYTES: usize = 128 << 10;

/// Hides the type of a caller's stream, so that the code around it is compiled and optimised in this crate.
pub trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Reads and writes frames. Only [`Frames::flush`] makes sure that they are written.
pub struct Frames<T> {
    inner: BufReader<T>,
    /// Names a file in errors. A stream has none.
    path: Option<PathBuf>,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl<T: Read + Write> Frames<T> {
    pub fn stream(stream: T) -> Self {
        let inner = BufReader::with_capacity(BUFFER_BYTES, stream);
        Self { inner, path: None, input: Vec::new(), output: Vec::new() }
    }

    /// Returns the length of the frame.
    pub fn write(&mut self, message: &impl Serialize, data: &[u8]) -> Result<u64> {
        let message = postcard::to_extend(message, Vec::with_capacity(256)).map_err(|_| self.invalid())?;
        self.output.extend((message.len() as u32).to_le_bytes());
        self.output.extend((data.len() as u32).to_le_bytes());
        self.output.extend(checksum(&message, data).to_le_bytes());
        self.output.extend(&message);

        if data.len() < BUFFER_BYTES {
            self.output.extend(data);
        } else {
            self.drain()?;
            self.inner.get_mut().write_all(data).map_err(|error| self.failed("write", error))?;
        }
        if self.output.len() >= BUFFER_BYTES {
            self.drain()?;
        }
        Ok((HEADER_BYTES + message.len() + data.len()) as u64)
    }

    pub fn flush(&mut self) -> Result<()> {
        self.drain()?;
        self.inner.get_mut().flush().map_err(|error| self.failed("write", error))
    }

    fn drain(&mut self) -> Result<()> {
        let written = self.inner.get_mut().write_all(&self.output);
        self.output.clear();
        written.map_err(|error| self.failed("write", error))
    }

    pub fn read<M: DeserializeOwned>(&mut self) -> Result<M> {
        Ok(self.read_with_data()?.0)
    }

    pub fn read_with_data<M: DeserializeOwned>(&mut self) -> Result<(M, &[u8])> {
        let message_bytes = u32::from_le_bytes(self.read_array()?) as usize;
        let data_bytes = u32::from_le_bytes(self.read_array()?) as usize;
        let expected = u64::from_le_bytes(self.read_array()?);
        if message_bytes > MAX_BYTES || data_bytes > MAX_BYTES {
            return Err(self.invalid());
        }

        let length = message_bytes + data_bytes;
        self.input.resize(length.max(self.input.len()), 0);
        self.inner.read_exact(&mut self.input[..length]).map_err(|error| self.failed("read", error))?;

        let (message, data) = self.input[..length].split_at(message_bytes);
        if checksum(message, data) != expected {
            return Err(self.invalid());
        }
        Ok((postcard::from_bytes(message).map_err(|_| self.invalid())?, data))
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.inner.read_exact(&mut bytes).map_err(|error| self.failed("read", error))?;
        Ok(bytes)
    }

    fn failed(&self, action: &'static str, source: io::Error) -> Error {
        match self.path.clone() {
            Some(path) if source.kind() == io::ErrorKind::UnexpectedEof => Error::Damaged { path },
            Some(path) => Error::Io { action, path, source },
            None => Error::Stream(source),
        }
    }

    fn invalid(&self) -> Error {
        match self.path.clone() {
            Some(path) => Error::Damaged { path },
            None => Error::Protocol("a frame is invalid"),
        }
    }
}

impl Frames<File> {
    pub fn open(path: &Path) -> Result<Self> {
        Ok(Self::file(File::open(path).context("open", path)?, path))
    }

    pub fn create(path: &Path) -> Result<Self> {
        Ok(Self::file(File::create(path).context("create", path)?, path))
    }

    /// Creates a file without a name, of which no crash leaves a trace.
    pub fn temporary(folder: &Path) -> Result<Self> {
        Ok(Self::file(tempfile::tempfile_in(folder).context("create a file in", folder)?, folder))
    }

    fn file(file: File, path: &Path) -> Self {
        Self { path: Some(path.to_owned()), ..Self::stream(file) }
    }

    pub fn rewind(&mut self) -> Result<()> {
        self.flush()?;
        self.inner.rewind().map_err(|error| self.failed("read", error))
    }

    pub fn sync(&mut self) -> Result<()> {
        self.flush()?;
        self.inner.get_ref().sync_all().map_err(|error| self.failed("sync", error))
    }
}

/// The length that [`Frames::write`] would return.
pub fn length(message: &impl Serialize, data: &[u8]) -> Result<u64> {
    let message =
        postcard::to_extend(message, Vec::new()).map_err(|_| Error::Protocol("a frame is invalid"))?;
    Ok((HEADER_BYTES + message.len() + data.len()) as u64)
}

/// Writes and syncs a file of one message.
pub fn save(path: &Path, message: &impl Serialize) -> Result<()> {
    let mut file = Frames::create(path)?;
    file.write(message, &[])?;
    file.sync()
}

/// Returns `None` if the file is missing or damaged.
pub fn load<M: DeserializeOwned>(path: &Path) -> Result<Option<M>> {
    match Frames::open(path).and_then(|mut file| file.read()) {
        Err(Error::Damaged { .. }) => Ok(None),
        Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
        message => message.map(Some),
    }
}

fn checksum(message: &[u8], data: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(data), message)
}
