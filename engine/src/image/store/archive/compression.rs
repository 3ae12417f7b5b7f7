//! Decompresses archives: gzip here, and other formats with the programs that are used for them everywhere.
//!
//! The result is limited, since a small file can grow without end.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};

use flate2::read::MultiGzDecoder;

use super::unusable;
use crate::Error;
use crate::program::find_program;

/// An archive may always grow to this size.
const SMALL_BYTES: u64 = 1 << 30;
/// Larger archives with real files grow less than tenfold.
const MAX_GROWTH: u64 = 1000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Compression {
    Gzip,
    /// A program that decompresses the format, and the Debian package that has it.
    Program(&'static str, &'static str),
}

impl Compression {
    /// `None` if the file is not compressed in a way that is known.
    pub(super) fn of(file: &File) -> io::Result<Option<Self>> {
        let mut start = [0; 6];
        let length = file.read_at(&mut start, 0)?;
        Ok(Self::detect(&start[..length]))
    }

    /// Recognises the format by the first bytes of a file.
    pub(super) fn detect(start: &[u8]) -> Option<Self> {
        match start {
            [0x1f, 0x8b, ..] => Some(Self::Gzip),
            // The second form is a frame to skip, with which files for parallel decompression begin.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                Some(Self::Program("zstd", "zstd"))
            }
            // The second form is the older `.lzma`.
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] | [0x5d, 0, 0, ..] => Some(Self::Program("xz", "xz-utils")),
            [b'B', b'Z', b'h', b'1'..=b'9', ..] => Some(Self::Program("bzip2", "bzip2")),
            [0x04, 0x22, 0x4d, 0x18, ..] => Some(Self::Program("lz4", "lz4")),
            _ => None,
        }
    }

    /// Decompresses `archive` into `plain`, which may get `room` bytes. Returns false if there is too little room.
    pub(super) fn decompress(&self, mut archive: File, plain: &mut File, room: u64) -> Result<bool, Error> {
        let size = archive.metadata().and_then(|metadata| archive.rewind().map(|()| metadata.len()));
        let size = size.map_err(broken)?;
        let growth = size.saturating_mul(MAX_GROWTH).max(SMALL_BYTES);
        let limit = room.min(growth);
        let fits = match *self {
            Self::Gzip => copy(MultiGzDecoder::new(archive), plain, limit)?,
            Self::Program(program, package) => run(program, package, archive, plain, limit)?,
        };
        match !fits && growth <= room {
            true => Err(unusable(format!("it grows more than {MAX_GROWTH} times when it is decompressed"))),
            false => Ok(fits),
        }
    }
}

/// Returns false if the output is longer than `limit`.
fn run(
    program: &'static str,
    package: &'static str,
    archive: File,
    plain: &mut File,
    limit: u64,
) -> Result<bool, Error> {
    let path = find_program(program).ok_or(Error::NotInstalled { program, package })?;
    let mut child = Command::new(&path)
        .args(["--decompress", "--stdout", "--quiet"])
        // The other programs need little memory, or have such a limit by default.
        .env("XZ_DEFAULTS", "--memlimit-decompress=512MiB")
        .stdin(archive)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(Error::io("execute", &path))?;
    let copied = copy(child.stdout.take().expect("it is a pipe"), plain, limit);
    // Its output is closed now, so the program ends even if it has more to write.
    let ended = child.wait_with_output().map_err(Error::io("execute", &path))?;
    let fits = copied?;
    if fits && !ended.status.success() {
        let message = String::from_utf8_lossy(&ended.stderr);
        let reason = message.lines().map(str::trim).find(|line| !line.is_empty());
        return Err(broken(reason.unwrap_or("it is damaged")));
    }
    Ok(fits)
}

fn copy(from: impl Read, to: &mut File, limit: u64) -> Result<bool, Error> {
    let copied = io::copy(&mut from.take(limit.saturating_add(1)), to).map_err(broken)?;
    Ok(copied <= limit)
}

fn broken(reason: impl std::fmt::Display) -> Error {
    unusable(format!("it cannot be decompressed: {reason}"))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Decompresses a file with `contents`.
    fn decompress(contents: &[u8], room: u64) -> Result<Option<Vec<u8>>, Error> {
        let (mut archive, mut plain) = (tempfile::tempfile().unwrap(), tempfile::tempfile().unwrap());
        archive.write_all(contents).unwrap();
        let compression = Compression::of(&archive).unwrap().unwrap();
        let fits = compression.decompress(archive, &mut plain, room)?;
        let mut found = Vec::new();
        plain.rewind().unwrap();
        plain.read_to_end(&mut found).unwrap();
        Ok(fits.then_some(found))
    }

    fn compress(program: &str, data: &[u8]) -> Vec<u8> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(data).unwrap();
        file.rewind().unwrap();
        let output = Command::new(program).arg("--stdout").stdin(file).output();
        let output = output.unwrap_or_else(|error| panic!("{program} is installed: {error}"));
        assert!(output.status.success());
        output.stdout
    }

    #[test]
    fn usual_formats_are_decompressed_within_the_room_that_there_is() {
        let data = b"image ".repeat(10_000);
        for program in ["gzip", "zstd", "xz", "bzip2"] {
            let compressed = compress(program, &data);
            let limit = data.len() as u64;
            assert_eq!(decompress(&compressed, limit).unwrap().as_ref(), Some(&data), "{program}");
            assert_eq!(decompress(&compressed, limit - 1).unwrap(), None, "{program}");
            let error = decompress(&compressed[..compressed.len() / 2], limit).unwrap_err().to_string();
            assert!(error.contains("it cannot be decompressed: "), "{program}: {error}");
        }
    }

    #[test]
    fn formats_are_recognised_by_their_first_bytes() {
        let program = |start: &[u8]| match Compression::detect(start) {
            Some(Compression::Program(program, _)) => program,
            Some(Compression::Gzip) => "gzip",
            None => "",
        };
        assert_eq!(program(b"\x5e\x2a\x4d\x18\x04\0"), "zstd");
        assert_eq!(program(b"\x5d\0\0\x80\0\xff"), "xz");
        assert_eq!(program(b"\x04\x22\x4d\x18"), "lz4");
        assert_eq!([program(b"blobs/"), program(b"BZ"), program(b"")], [""; 3]);
    }
}
