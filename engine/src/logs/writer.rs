//! Splits the output of a container into lines, writes them to files, and rotates the files.
//!
//! This runs in a separate process (`swarm-logger`), so that output is saved while swarmd does not run. If output
//! cannot be written, it is lost. The container's pipes are read all the same, since the container would block
//! otherwise.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{LogSource, files, record};

/// Longer lines are split, as in Docker.
const LINE_BYTES: usize = 16 << 10;
const READ_BYTES: usize = 32 << 10;

/// Limits how much output is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// A file is rotated before it exceeds this size.
    pub max_bytes: u64,
    /// The number of files, with the one that is being written.
    pub max_files: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { max_bytes: 10 << 20, max_files: 3 }
    }
}

#[derive(Debug)]
pub struct Writer {
    directory: PathBuf,
    limits: Limits,
    file: File,
    bytes: u64,
    /// The last write has failed, perhaps in the middle of a record.
    is_cut: bool,
    /// The lock is held as long as the writer exists, so that readers notice its end.
    _lock: File,
}

impl Writer {
    pub fn open(directory: &Path, limits: Limits) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        let lock = File::options().create(true).append(true).open(files::lock(directory))?;
        lock.lock()?;
        let file = append(&files::current(directory))?;
        let bytes = file.metadata()?.len();
        // The machine may have failed while an earlier run of the container wrote a record.
        let mut last = [0];
        let is_cut = bytes > 0 && file.read_exact_at(&mut last, bytes - 1).is_ok() && last != *b"\n";
        Ok(Self { directory: directory.to_owned(), limits, file, bytes, is_cut, _lock: lock })
    }

    /// Appends complete records, and rotates the file when no more fit.
    fn append(&mut self, mut records: &[u8]) -> io::Result<()> {
        while !records.is_empty() {
            let fit = fitting(records, self.limits.max_bytes.saturating_sub(self.bytes));
            if fit == 0 && self.bytes > 0 {
                self.rotate()?;
                continue;
            }
            // A record that is larger than the limit gets its own file.
            let (now, later) = records.split_at(if fit > 0 { fit } else { first(records) });
            self.bytes += now.len() as u64;
            self.write(now)?;
            records = later;
        }
        Ok(())
    }

    /// Begins a new line after a failure. Otherwise readers could not read the next record either.
    fn write(&mut self, records: &[u8]) -> io::Result<()> {
        if std::mem::replace(&mut self.is_cut, true) {
            self.file.write_all(b"\n")?;
        }
        self.file.write_all(records)?;
        self.is_cut = false;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let (directory, current) = (&self.directory, files::current(&self.directory));
        for number in (1..self.limits.max_files.saturating_sub(1)).rev() {
            let from = files::rotated(directory, number);
            match std::fs::rename(from, files::rotated(directory, number + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        let away = match self.limits.max_files {
            0 | 1 => std::fs::remove_file(&current),
            _ => std::fs::rename(&current, files::rotated(directory, 1)),
        };
        // The file may be missing, if a user has removed it or an earlier rotation has failed.
        if let Err(error) = away
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
        self.file = append(&current)?;
        self.bytes = 0;
        Ok(())
    }
}

/// The number of bytes of the records that fit into `room`.
fn fitting(records: &[u8], room: u64) -> usize {
    let room = usize::try_from(room).unwrap_or(usize::MAX).min(records.len());
    records[..room].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1)
}

/// The number of bytes of the first record.
fn first(records: &[u8]) -> usize {
    records.iter().position(|byte| *byte == b'\n').map_or(records.len(), |end| end + 1)
}

fn append(path: &Path) -> io::Result<File> {
    File::options().create(true).read(true).append(true).open(path)
}

/// Writes everything from `input` until it ends.
pub fn pump(source: LogSource, mut input: impl Read, writer: &Mutex<Writer>) {
    let (mut buffer, mut line, mut records) = (vec![0; READ_BYTES], Vec::new(), Vec::new());
    loop {
        let length = match input.read(&mut buffer) {
            Ok(0) => break,
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(_) => break,
        };
        let time = SystemTime::now();
        split(&buffer[..length], &mut line, |line| record::format(source, line, time, &mut records));
        write(writer, &mut records);
    }
    if !line.is_empty() {
        record::format(source, &line, SystemTime::now(), &mut records);
        write(writer, &mut records);
    }
}

fn write(writer: &Mutex<Writer>, records: &mut Vec<u8>) {
    if !records.is_empty() {
        // Output that cannot be written is lost: see the head of the module.
        let _ = writer.lock().append(records);
        records.clear();
    }
}

/// Calls `emit` for each complete line and each full part of a long line. The rest stays in `line`.
fn split(mut data: &[u8], line: &mut Vec<u8>, mut emit: impl FnMut(&[u8])) {
    while !data.is_empty() {
        let room = LINE_BYTES - line.len();
        let newline = data.iter().take(room).position(|byte| *byte == b'\n');
        let length = newline.map_or(room.min(data.len()), |index| index + 1);
        let (taken, rest) = data.split_at(length);
        line.extend(taken);
        data = rest;
        if newline.is_some() || line.len() == LINE_BYTES {
            emit(line);
            line.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::LogLine;

    fn lines(directory: &Path) -> Vec<LogLine> {
        let mut opened = files::open_all(directory).unwrap();
        opened.reverse();
        let mut text = Vec::new();
        for mut opened in opened {
            opened.file.read_to_end(&mut text).unwrap();
        }
        text.split(|byte| *byte == b'\n').filter_map(record::parse).collect()
    }

    fn written(output: &[u8], limits: Limits) -> (tempfile::TempDir, Vec<LogLine>) {
        let directory = tempfile::tempdir().unwrap();
        let writer = Mutex::new(Writer::open(directory.path(), limits).unwrap());
        pump(LogSource::Stdout, output, &writer);
        let lines = lines(directory.path());
        (directory, lines)
    }

    #[test]
    fn long_lines_are_split_without_loss() {
        let mut output = vec![b'x'; 3 * LINE_BYTES + 10];
        output.extend(b"\nshort\n\nno newline \xff");
        let (_directory, lines) = written(&output, Limits::default());
        let lengths: Vec<_> = lines.iter().map(|line| line.data.len()).collect();
        assert_eq!(lengths, [LINE_BYTES, LINE_BYTES, LINE_BYTES, 11, 6, 1, 12]);
        assert_eq!(lines.into_iter().flat_map(|line| line.data).collect::<Vec<_>>(), output);
    }

    #[test]
    fn rotation_keeps_the_newest_lines() {
        let output: Vec<u8> = (0..1000).flat_map(|number| format!("line {number}\n").into_bytes()).collect();
        let directory = tempfile::tempdir().unwrap();
        let limits = Limits { max_bytes: 4000, max_files: 3 };
        let writer = Mutex::new(Writer::open(directory.path(), limits).unwrap());
        for line in output.split_inclusive(|byte| *byte == b'\n') {
            pump(LogSource::Stderr, line, &writer);
        }
        let names = std::fs::read_dir(directory.path()).unwrap().count();
        assert_eq!(names, 4, "three files and the lock");
        let lines = lines(directory.path());
        assert!((80..200).contains(&lines.len()), "{}", lines.len());
        assert_eq!(lines.last().unwrap().data, b"line 999\n");
        let first = &lines[0].data;
        assert_eq!(*first, format!("line {}\n", 1000 - lines.len()).into_bytes());
    }

    #[test]
    fn output_is_written_again_after_the_file_was_removed() {
        for max_files in [1, 3] {
            let directory = tempfile::tempdir().unwrap();
            let limits = Limits { max_bytes: 1000, max_files };
            let writer = Mutex::new(Writer::open(directory.path(), limits).unwrap());
            pump(LogSource::Stdout, &b"first\n"[..], &writer);
            std::fs::remove_file(files::current(directory.path())).unwrap();
            pump(LogSource::Stdout, &b"more\n".repeat(100)[..], &writer);
            assert_eq!(lines(directory.path()).last().unwrap().data, b"more\n");
        }
    }

    #[test]
    fn output_is_readable_again_after_a_record_was_cut_off() {
        let directory = tempfile::tempdir().unwrap();
        let writer = Mutex::new(Writer::open(directory.path(), Limits::default()).unwrap());
        pump(LogSource::Stdout, &b"before\n"[..], &writer);
        let full = File::options().write(true).open("/dev/full").unwrap();
        let file = std::mem::replace(&mut writer.lock().file, full);
        pump(LogSource::Stdout, &b"lost\n"[..], &writer);
        writer.lock().file = file;
        append(&files::current(directory.path())).unwrap().write_all(b"{\"log\":\"lo").unwrap();
        pump(LogSource::Stdout, &b"after\n"[..], &writer);
        let lines: Vec<_> = lines(directory.path()).into_iter().map(|line| line.data).collect();
        assert_eq!(lines, [&b"before\n"[..], b"after\n"]);
    }

    #[test]
    fn large_writes_do_not_exceed_the_size_limit() {
        let output = b"x\n".repeat(READ_BYTES);
        let limits = Limits { max_bytes: 10_000, max_files: 3 };
        let (directory, lines) = written(&output, limits);
        let sizes =
            std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len());
        let sizes: Vec<u64> = sizes.collect();
        assert!(sizes.iter().all(|size| *size <= limits.max_bytes), "{sizes:?}");
        assert!(lines.len() > 200, "two files are full: {}", lines.len());
        // This record is larger than the limit of a file.
        let (_directory, lines) = written(&[b'y'; 5000], Limits { max_bytes: 100, max_files: 3 });
        assert_eq!(lines[0].data.len(), 5000);
    }
}
