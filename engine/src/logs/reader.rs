//! Reads the output of a container in parts, also while its files are rotated.
//!
//! The functions block, so they are called on threads that may block. A rotated file is complete, and is read to its
//! end before the next one.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;

use super::files::{self, OpenFile};
use super::{LogLine, LogQuery, record};

/// The largest part that is read at once.
const MAX_READ_BYTES: usize = 256 << 10;

pub(super) struct Reader {
    directory: PathBuf,
    query: LogQuery,
    /// The files that are not read completely, the oldest first.
    files: VecDeque<OpenFile>,
    /// The first part of a record that is not complete yet.
    partial: Vec<u8>,
    is_open: bool,
    /// The writer had ended before the files were last opened, so there will be no more output.
    ended: bool,
}

pub(super) enum ReadResult {
    Lines(Vec<LogLine>),
    /// There is no new output yet.
    Idle,
    /// There has been no writer so far.
    Absent,
    End,
}

impl Reader {
    pub(super) fn new(directory: PathBuf, query: LogQuery) -> Self {
        Self { directory, query, files: VecDeque::new(), partial: Vec::new(), is_open: false, ended: false }
    }

    pub(super) fn read(&mut self) -> io::Result<ReadResult> {
        if !self.is_open && !self.open()? {
            return Ok(ReadResult::Absent);
        }
        let Some(current) = self.files.front_mut() else {
            return Ok(ReadResult::End);
        };
        let mut text = Vec::new();
        current.file.by_ref().take(MAX_READ_BYTES as u64).read_to_end(&mut text)?;
        if !text.is_empty() {
            return Ok(ReadResult::Lines(self.lines(text)));
        }
        if self.files.len() > 1 {
            self.files.pop_front();
            self.partial.clear();
            return self.read();
        }
        if !self.query.follow || self.ended {
            return Ok(ReadResult::End);
        }
        self.check_for_more()
    }

    /// Opens the files. Returns false if there are none.
    fn open(&mut self) -> io::Result<bool> {
        let ended = files::ended(&self.directory)?;
        self.files = files::open_all(&self.directory)?.into();
        if self.files.is_empty() {
            // The writer has ended without output, or it is just starting.
            self.is_open = ended == Some(true);
            return Ok(self.is_open);
        }
        if let Some(lines) = self.query.tail {
            seek_tail(&mut self.files, lines)?;
        }
        self.files.make_contiguous().reverse();
        (self.is_open, self.ended) = (true, ended == Some(true));
        Ok(true)
    }

    /// At the end of the newest known file, finds out whether it was rotated and whether the writer has ended.
    fn check_for_more(&mut self) -> io::Result<ReadResult> {
        // This is checked before the files are read again, so that nothing is missed that was written before the end.
        let ended = files::ended(&self.directory)? != Some(false);
        let known = self.files.front().map(|opened| opened.id);
        let found = files::open_all(&self.directory)?;
        let newer = found.into_iter().take_while(|opened| Some(opened.id) != known);
        let mut newer: Vec<OpenFile> = newer.collect();
        newer.reverse();
        self.files.extend(newer);
        self.ended = ended;
        // The known file is read again, since it may have grown before its rotation.
        if ended || self.files.len() > 1 {
            return self.read();
        }
        // All later lines are new, even if the clock of this node is behind that of the client.
        self.query.since = None;
        Ok(ReadResult::Idle)
    }

    fn lines(&mut self, text: Vec<u8>) -> Vec<LogLine> {
        self.partial.extend(text);
        let whole = self.partial.iter().rposition(|byte| *byte == b'\n').map_or(0, |index| index + 1);
        let rest = self.partial.split_off(whole);
        let text = std::mem::replace(&mut self.partial, rest);
        let lines = text.split(|byte| *byte == b'\n').filter_map(record::parse);
        lines.filter(|line| self.query.wants(line)).collect()
    }
}

/// Keeps those of `files` that contain the last `lines`, and sets the position in the oldest to the first of these lines.
/// `files` starts with the newest.
fn seek_tail(files: &mut VecDeque<OpenFile>, lines: u64) -> io::Result<()> {
    let mut search = TailSearch { missing: lines, is_at_end: true };
    for index in 0..files.len() {
        let file = &mut files[index].file;
        if let Some(offset) = search.find(file)? {
            file.seek(SeekFrom::Start(offset))?;
            files.truncate(index + 1);
            return Ok(());
        }
        file.seek(SeekFrom::Start(0))?;
    }
    Ok(())
}

/// Searches backwards for the beginning of the last lines. A long line has several records, and only the last one ends
/// with a newline.
struct TailSearch {
    /// The number of lines that were not found yet.
    missing: u64,
    /// No record was found yet.
    is_at_end: bool,
}

impl TailSearch {
    /// The position in `file` at which the lines begin. `None` if they begin in an older one.
    fn find(&mut self, file: &mut File) -> io::Result<Option<u64>> {
        // `text` is the part of the file from `begin` on that was not searched yet.
        let (mut begin, mut text): (u64, Vec<u8>) = (file.seek(SeekFrom::End(0))?, Vec::new());
        if self.missing == 0 && self.is_at_end {
            return Ok(Some(begin));
        }
        loop {
            let before_newline = &text[..text.len().saturating_sub(1)];
            let start = before_newline.iter().rposition(|byte| *byte == b'\n').map(|index| index + 1);
            match start {
                Some(start) if self.begins_after(&text[start..]) => {
                    return Ok(Some(begin + text.len() as u64));
                }
                Some(start) => text.truncate(start),
                None if begin == 0 => {
                    return Ok(self.begins_after(&text).then_some(text.len() as u64));
                }
                None => {
                    let previous = begin.saturating_sub(MAX_READ_BYTES as u64);
                    let mut block = vec![0; (begin - previous) as usize];
                    file.seek(SeekFrom::Start(previous))?;
                    file.read_exact(&mut block)?;
                    block.append(&mut text);
                    (begin, text) = (previous, block);
                }
            }
        }
    }

    /// Returns whether the lines begin after this record, and counts it otherwise.
    fn begins_after(&mut self, record: &[u8]) -> bool {
        let Some(line) = record::parse(record) else { return false };
        let ends_line = line.data.ends_with(b"\n");
        if ends_line && self.missing == 0 {
            return true;
        }
        // The last line may have no newline.
        if std::mem::take(&mut self.is_at_end) || ends_line {
            self.missing = self.missing.saturating_sub(1);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use parking_lot::Mutex;

    use super::*;
    use crate::logs::LogSource;
    use crate::logs::writer::{Limits, Writer, pump};

    const LIMITS: Limits = Limits { max_bytes: 4000, max_files: 3 };

    fn writer(directory: &Path) -> Mutex<Writer> {
        Mutex::new(Writer::open(directory, LIMITS).unwrap())
    }

    fn write(writer: &Mutex<Writer>, numbers: std::ops::Range<u32>) {
        for number in numbers {
            let source = if number % 2 == 0 { LogSource::Stdout } else { LogSource::Stderr };
            pump(source, format!("{number}\n").as_bytes(), writer);
        }
    }

    /// Reads until there is no new output. Returns whether that was the end.
    fn drain(reader: &mut Reader, numbers: &mut Vec<u32>) -> bool {
        loop {
            match reader.read().unwrap() {
                ReadResult::Lines(lines) => numbers.extend(
                    lines
                        .iter()
                        .map(|line| String::from_utf8_lossy(&line.data).trim().parse::<u32>().unwrap()),
                ),
                ReadResult::Idle | ReadResult::Absent => return false,
                ReadResult::End => return true,
            }
        }
    }

    fn read(directory: &Path, query: LogQuery) -> Vec<u32> {
        let mut numbers = Vec::new();
        assert!(drain(&mut Reader::new(directory.to_owned(), query), &mut numbers));
        numbers
    }

    #[test]
    fn the_tail_and_one_stream_can_be_selected() {
        let directory = tempfile::tempdir().unwrap();
        write(&writer(directory.path()), 0..100);
        for tail in [0, 1, 10, 60] {
            let query = LogQuery { tail: Some(tail), ..LogQuery::default() };
            let expected: Vec<u32> = (100 - u32::try_from(tail).unwrap()..100).collect();
            assert_eq!(read(directory.path(), query), expected, "{tail}");
        }
        let all = read(directory.path(), LogQuery { tail: Some(1000), ..LogQuery::default() });
        assert_eq!(all, read(directory.path(), LogQuery::default()));
        let errors = read(directory.path(), LogQuery { stdout: false, tail: Some(4), ..LogQuery::default() });
        assert_eq!(errors, [97, 99]);
    }

    #[test]
    fn the_tail_counts_a_long_line_once() {
        let directory = tempfile::tempdir().unwrap();
        // Each part of the long line gets a file of its own.
        let limits = Limits { max_bytes: 20_000, max_files: 10 };
        let writer = Mutex::new(Writer::open(directory.path(), limits).unwrap());
        let long = [&b"x".repeat(40_000)[..], b"\n"].concat();
        for text in [&b"first\n"[..], &long, b"last\n", b"no newline"] {
            pump(LogSource::Stdout, text, &writer);
        }
        let read = |tail| {
            let query = LogQuery { tail: Some(tail), ..LogQuery::default() };
            let (mut reader, mut text) = (Reader::new(directory.path().to_owned(), query), Vec::new());
            while let ReadResult::Lines(lines) = reader.read().unwrap() {
                text.extend(lines.into_iter().flat_map(|line| line.data));
            }
            text
        };
        assert_eq!(read(0), b"");
        assert_eq!(read(1), b"no newline");
        assert_eq!(read(2), b"last\nno newline");
        assert_eq!(read(3).len(), long.len() + 15);
    }

    #[test]
    fn a_follower_reads_across_rotations_to_the_end() {
        let directory = tempfile::tempdir().unwrap();
        let mut reader =
            Reader::new(directory.path().to_owned(), LogQuery { follow: true, ..LogQuery::default() });
        let mut numbers = Vec::new();
        assert!(matches!(reader.read().unwrap(), ReadResult::Absent));
        let writer = writer(directory.path());
        // Each time there are fewer records than the files can have.
        for first in (0..1000).step_by(50) {
            write(&writer, first..first + 50);
            assert!(!drain(&mut reader, &mut numbers));
        }
        write(&writer, 1000..1010);
        drop(writer);
        assert!(drain(&mut reader, &mut numbers));
        assert_eq!(numbers, (0..1010).collect::<Vec<_>>());
    }

    #[test]
    fn a_slow_follower_misses_only_deleted_files() {
        let directory = tempfile::tempdir().unwrap();
        let mut reader =
            Reader::new(directory.path().to_owned(), LogQuery { follow: true, ..LogQuery::default() });
        let (mut numbers, writer) = (Vec::new(), writer(directory.path()));
        write(&writer, 0..10);
        drain(&mut reader, &mut numbers);
        write(&writer, 10..1000);
        drop(writer);
        assert!(drain(&mut reader, &mut numbers));
        assert!(numbers.is_sorted() && numbers.last() == Some(&999) && numbers.len() > 80);
    }
}
