//! Writes the lines of a container to files, and rotates the files.
//!
//! This runs in a separate process (`swarm-logger`), so that output is saved while swarmd does not run. If output
//! cannot be written, it is lost, and a note takes its place. The container's pipes are read all the same, since
//! the container would block otherwise.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::record::Encoder;
use super::{LogSource, files, lines};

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
pub(super) struct Writer {
    directory: PathBuf,
    limits: Limits,
    compress: bool,
    file: File,
    bytes: u64,
    /// The file ends in the middle of a record.
    is_cut: bool,
    loss: Option<Loss>,
    /// The thread that compresses the file which was rotated last.
    compression: Option<JoinHandle<io::Result<()>>>,
}

/// The lines that could not be written, and that no note has reported yet.
#[derive(Debug)]
struct Loss {
    lines: usize,
    cause: io::Error,
}

impl Writer {
    /// The caller holds the directory's [`files::Lock`].
    pub(super) fn open(directory: &Path, limits: Limits, compress: bool) -> io::Result<Self> {
        let file = append(&files::current(directory))?;
        let bytes = file.metadata()?.len();
        // The machine may have failed while an earlier run of the container wrote a record.
        let mut last = [0];
        let is_cut = bytes > 0 && file.read_exact_at(&mut last, bytes - 1).is_ok() && last != *b"\n";
        Ok(Self {
            directory: directory.to_owned(),
            limits,
            compress,
            file,
            bytes,
            is_cut,
            loss: None,
            compression: None,
        })
    }

    /// Writes a record for each of the [`lines::split`] of `text`.
    pub(super) fn write(&mut self, source: LogSource, time: SystemTime, text: &[u8]) {
        let (encoder, mut records) = (Encoder::new(source, time), Vec::with_capacity(2 * text.len() + 128));
        lines::split(text).for_each(|line| encoder.encode(line, &mut records));

        let mut unwritten = &records[..];
        if let Err(cause) = self.note_loss(time).and_then(|()| self.append(&mut unwritten)) {
            self.loss.get_or_insert(Loss { lines: 0, cause }).lines += lines::whole(unwritten).count();
        }
    }

    pub(super) const fn has_unreported_loss(&self) -> bool {
        self.loss.is_some()
    }

    /// Writes the note about lost lines, if there are any.
    pub(super) fn note_loss(&mut self, time: SystemTime) -> io::Result<()> {
        let note = match &self.loss {
            None => return Ok(()),
            Some(Loss { lines: 1, cause }) => format!("swarm-logger: 1 line was lost: {cause}\n"),
            Some(Loss { lines, cause }) => format!("swarm-logger: {lines} lines were lost: {cause}\n"),
        };

        let mut record = Vec::new();
        Encoder::new(LogSource::Stderr, time).encode(note.as_bytes(), &mut record);
        self.append(&mut &record[..])?;
        self.loss = None;
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn copy(&mut self, source: LogSource, mut output: &[u8]) {
        let mut buffer = lines::Buffer::default();
        while buffer.read(&mut output, |text| self.write(source, SystemTime::now(), text)) {}
    }

    /// Appends complete records, and rotates the file when no more fit. After an error, `records` is the rest.
    fn append(&mut self, records: &mut &[u8]) -> io::Result<()> {
        // Otherwise readers could not read the next record either.
        if self.is_cut {
            self.write_bytes(&mut &b"\n"[..], 1)?;
        }

        while !records.is_empty() {
            let fit = fitting(records, self.limits.max_bytes.saturating_sub(self.bytes));
            if fit == 0 && self.bytes > 0 {
                self.rotate()?;
                continue;
            }
            // A record that is larger than the limit gets its own file.
            let length = if fit > 0 { fit } else { first(records) };
            self.write_bytes(records, length)?;
        }
        Ok(())
    }

    /// Moves the first `length` bytes of `records` to the file, or as many as fit on the disk.
    fn write_bytes(&mut self, records: &mut &[u8], mut length: usize) -> io::Result<()> {
        while length > 0 {
            let written = match self.file.write(&records[..length])? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => written,
            };

            self.bytes += written as u64;
            self.is_cut = records[written - 1] != b'\n';
            *records = &records[written..];
            length -= written;
        }
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.finish_compression();
        let kept = self.limits.max_files.saturating_sub(1);
        let names = files::hold_names(&self.directory, File::try_lock);
        files::shift(&self.directory, kept)?;
        self.file = append(&files::current(&self.directory))?;
        self.bytes = 0;
        drop(names);
        if self.compress && kept > 0 {
            let directory = self.directory.clone();
            self.compression = std::thread::Builder::new().spawn(move || files::compress(&directory)).ok();
        }
        Ok(())
    }

    fn finish_compression(&mut self) {
        // After a failure the file stays as it is, and readers take both forms.
        let _ = self.compression.take().map(JoinHandle::join);
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // This is the last chance, and there is no other place for the note.
        let _ = self.note_loss(SystemTime::now());
        self.finish_compression();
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

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::logs::lines::{LINE_BYTES, READ_BYTES};
    use crate::logs::{LogLine, record};

    fn lines(directory: &Path) -> Vec<LogLine> {
        let mut opened = files::open_all(directory).unwrap();
        opened.reverse();
        let mut text = Vec::new();
        for mut opened in opened {
            opened.read_to_end(&mut text).unwrap();
        }
        text.split(|byte| *byte == b'\n').filter_map(record::parse).collect()
    }

    fn written(output: &[u8], limits: Limits) -> (tempfile::TempDir, Vec<LogLine>) {
        let directory = tempfile::tempdir().unwrap();
        let mut writer = Writer::open(directory.path(), limits, false).unwrap();
        writer.copy(LogSource::Stdout, output);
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
        let mut writer = Writer::open(directory.path(), limits, false).unwrap();
        for line in output.split_inclusive(|byte| *byte == b'\n') {
            writer.copy(LogSource::Stderr, line);
        }
        let names = std::fs::read_dir(directory.path()).unwrap().count();
        assert_eq!(names, 3);
        let lines = lines(directory.path());
        assert!((80..200).contains(&lines.len()), "{}", lines.len());
        assert_eq!(lines.last().unwrap().data, b"line 999\n");
        let first = &lines[0].data;
        assert_eq!(*first, format!("line {}\n", 1000 - lines.len()).into_bytes());
    }

    #[test]
    fn rotated_files_are_compressed_and_counted() {
        let names = |max_files| {
            let directory = tempfile::tempdir().unwrap();
            let mut writer =
                Writer::open(directory.path(), Limits { max_bytes: 1, max_files }, true).unwrap();
            writer.copy(LogSource::Stdout, b"1\n2\n3\n4\n");
            drop(writer);
            let entries = std::fs::read_dir(&directory).unwrap();
            let mut names =
                Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
            names.sort();
            let text = lines(directory.path()).into_iter().flat_map(|line| line.data).collect();
            format!("{}: {}", names.join(" "), String::from_utf8(text).unwrap())
        };
        assert_eq!(names(1), "json.log: 4\n");
        assert_eq!(names(2), "json.log json.log.1.gz: 3\n4\n");
        assert_eq!(names(usize::MAX), "json.log json.log.1.gz json.log.2.gz json.log.3.gz: 1\n2\n3\n4\n");
    }

    #[test]
    fn output_is_written_again_after_the_file_was_removed() {
        for max_files in [1, 3] {
            let directory = tempfile::tempdir().unwrap();
            let limits = Limits { max_bytes: 1000, max_files };
            let mut writer = Writer::open(directory.path(), limits, false).unwrap();
            writer.copy(LogSource::Stdout, b"first\n");
            std::fs::remove_file(files::current(directory.path())).unwrap();
            writer.copy(LogSource::Stdout, &b"more\n".repeat(100));
            assert_eq!(lines(directory.path()).last().unwrap().data, b"more\n");
        }
    }

    #[test]
    fn a_note_takes_the_place_of_lost_lines() {
        let directory = tempfile::tempdir().unwrap();
        let mut writer = Writer::open(directory.path(), Limits::default(), false).unwrap();
        writer.copy(LogSource::Stdout, b"before\n");
        let full = File::options().write(true).open("/dev/full").unwrap();
        let file = std::mem::replace(&mut writer.file, full);
        writer.copy(LogSource::Stdout, b"lost\nlost\n");
        writer.copy(LogSource::Stdout, b"lost\n");
        writer.file = file;
        writer.write_bytes(&mut &b"{\"log\":\"lost"[..], 10).unwrap();
        writer.copy(LogSource::Stdout, b"after\n");
        let lines: Vec<_> = lines(directory.path()).into_iter().map(|line| line.data).collect();
        let note = b"swarm-logger: 3 lines were lost: No space left on device (os error 28)\n";
        assert_eq!(lines, [&b"before\n"[..], note, b"after\n"]);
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
