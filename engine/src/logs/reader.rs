//! Reads the output of a container in parts, also while its files are rotated.
//!
//! The functions block, so they are called on threads that may block. A rotated file is complete, and is read to its
//! end before the next one.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use proto::long_lines::is_continued;

use super::files::{self, OpenFile};
use super::record::Decoder;
use super::search::Search;
use super::{LogLine, LogQuery, lines, tail};

/// The first part is small, so that its lines are on their way early. The following ones grow.
const MIN_READ_BYTES: usize = 16 << 10;
const MAX_READ_BYTES: usize = 256 << 10;
/// File systems round the time of a file down, some to a whole second.
const FILE_TIME_ERROR: Duration = Duration::from_secs(2);

pub(super) struct Reader {
    directory: PathBuf,
    query: LogQuery,
    search: Option<Search>,
    /// The number of matching lines that come before the wanted tail.
    surplus: u64,
    /// The files that are not read completely, the oldest first.
    files: VecDeque<OpenFile>,
    /// The first part of a record that is not complete yet.
    partial: Vec<u8>,
    read_bytes: usize,
    is_open: bool,
    /// The logger had ended or `until` had passed before the files were last opened, so no wanted output is missing.
    ended: bool,
}

pub(super) enum ReadResult {
    Lines(Vec<LogLine>),
    /// There is no new output yet.
    Idle,
    /// There has been no file so far.
    Absent,
    End,
}

impl Reader {
    pub(super) fn new(directory: PathBuf, mut query: LogQuery) -> Self {
        let search = query.pattern.take().map(Search::new);
        Self {
            directory,
            query,
            search,
            surplus: 0,
            files: VecDeque::new(),
            partial: Vec::new(),
            read_bytes: MIN_READ_BYTES,
            is_open: false,
            ended: false,
        }
    }

    pub(super) fn read(&mut self) -> io::Result<ReadResult> {
        if !self.is_open && !self.open()? {
            return Ok(ReadResult::Absent);
        }
        loop {
            if let Some(mut lines) = self.read_lines()? {
                self.drop_surplus(&mut lines);
                return Ok(ReadResult::Lines(lines));
            }
            if self.files.len() > 1 {
                self.files.pop_front();
                self.partial.clear();
            } else if !self.query.follow || self.ended {
                return Ok(ReadResult::End);
            } else if !self.check_for_more()? {
                // All later lines are new, even if the clock of this node is behind that of the client.
                (self.query.since, self.read_bytes) = (None, MIN_READ_BYTES);
                return Ok(ReadResult::Idle);
            }
        }
    }

    /// Opens the files. Returns false if there are none, and some may come.
    fn open(&mut self) -> io::Result<bool> {
        self.ended = self.is_over() || files::ended(&self.directory)? == Some(true);
        let mut files = files::open_all(&self.directory)?;
        self.is_open = self.ended || !files.is_empty();
        // If there is no file yet, all lines are new.
        let tail = self.query.tail.take();
        let matches = tail.filter(|lines| *lines > 0 && self.search.is_some());
        if let Some(lines) = tail.filter(|_| matches.is_none()) {
            tail::seek(&mut files, lines)?;
        }
        if let Some(since) = self.query.since.and_then(|since| since.checked_sub(FILE_TIME_ERROR)) {
            let modified = |opened: &OpenFile| opened.file.metadata()?.modified();
            while files.len() > 1 && modified(&files[files.len() - 1])? < since {
                files.pop();
            }
        }
        if let Some(lines) = matches {
            self.seek_matches(&mut files, lines)?;
        }
        self.files = files.into_iter().rev().collect();
        Ok(self.is_open)
    }

    /// Keeps only the files that contain the last `wanted` matches. `files` starts with the newest.
    fn seek_matches(&mut self, files: &mut Vec<OpenFile>, wanted: u64) -> io::Result<()> {
        let mut found = 0;
        let mut kept = 0;
        while found < wanted && kept < files.len() {
            found += self.count_matches(&mut files[kept])?;
            kept += 1;
        }

        files.truncate(kept);
        self.surplus = found.saturating_sub(wanted);
        Ok(())
    }

    fn count_matches(&self, file: &mut OpenFile) -> io::Result<u64> {
        let mut counter = Self::new(PathBuf::new(), self.query.clone());
        counter.search.clone_from(&self.search);
        counter.files.push_back(file.try_clone()?);

        let mut count = 0;
        while let Some(lines) = counter.read_lines()? {
            count += lines.iter().filter(|line| !is_continued(&line.data)).count() as u64;
        }
        file.start_at(0)?;
        Ok(count)
    }

    fn drop_surplus(&mut self, lines: &mut Vec<LogLine>) {
        lines.retain(|line| {
            let is_wanted = self.surplus == 0;
            if !is_wanted && !is_continued(&line.data) {
                self.surplus -= 1;
            }
            is_wanted
        });
    }

    /// At the end of the newest known file, finds out whether it was rotated and whether the output has ended. If so, the
    /// known file has to be read again, since it may have grown before.
    fn check_for_more(&mut self) -> io::Result<bool> {
        // This is checked before the files are opened, so that nothing is missed that was written before the end.
        self.ended = self.is_over() || files::ended(&self.directory)? != Some(false);
        if let Some(known) = self.files.back() {
            let newer = files::open_newer(&self.directory, known)?;
            self.files.extend(newer.into_iter().rev());
        }
        Ok(self.ended || self.files.len() > 1)
    }

    fn is_over(&self) -> bool {
        self.query.until.is_some_and(|until| until <= SystemTime::now())
    }

    /// Returns the wanted lines in the next part of the oldest file, or `None` at its end.
    fn read_lines(&mut self) -> io::Result<Option<Vec<LogLine>>> {
        let Some(file) = self.files.front_mut() else { return Ok(None) };
        let mut text = vec![0; self.partial.len() + self.read_bytes];
        let (old, new) = text.split_at_mut(self.partial.len());
        old.copy_from_slice(&self.partial);
        let length = file.read(new)?;
        if length == 0 {
            return Ok(None);
        }
        self.read_bytes = (4 * length).clamp(MIN_READ_BYTES, MAX_READ_BYTES);
        text.truncate(self.partial.len() + length);
        let whole = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |index| index + 1);
        self.partial = text.split_off(whole);
        let (mut decoder, mut is_past) = (Decoder::default(), false);
        let mut wants = |source, time| {
            is_past = self.query.until.is_some_and(|until| time > until);
            self.query.wants(source, time)
        };
        let decode = |record: &[u8]| decoder.decode(record, &mut wants);
        let lines = match &mut self.search {
            Some(search) => search.find(&text, decode),
            None => lines::whole(&text).filter_map(decode).collect(),
        };
        if is_past {
            (self.files, self.ended) = (VecDeque::new(), true);
        }
        Ok(Some(lines))
    }
}
