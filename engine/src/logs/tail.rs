//! Finds the beginning of the last lines of a container's output.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::FileExt;

use super::files::OpenFile;
use super::record::Decoder;

const BLOCK_BYTES: u64 = 64 << 10;

/// Keeps those of `files` that contain the last `lines`, and sets the position in the oldest to the first of these lines.
/// `files` starts with the newest.
pub(super) fn seek(files: &mut Vec<OpenFile>, lines: u64) -> io::Result<()> {
    let mut search = Search { missing: lines, is_at_end: true, decoder: Decoder::default() };
    let mut kept = 0;
    for file in files.iter_mut() {
        kept += 1;
        let offset =
            if file.is_compressed { search.forwards(file)? } else { search.backwards(&file.file)? };
        file.start_at(offset.unwrap_or(0))?;
        if offset.is_some() {
            break;
        }
    }
    files.truncate(kept);
    Ok(())
}

/// Counts lines from the end. A long line has several records, and only the last one ends with a newline.
///
/// Both ways to search return the position in the file at which the lines begin, or `None` if they begin in an older one.
struct Search {
    /// The number of lines that were not found yet.
    missing: u64,
    /// No record was found yet.
    is_at_end: bool,
    decoder: Decoder,
}

impl Search {
    fn backwards(&mut self, file: &File) -> io::Result<Option<u64>> {
        // `text` is the part of the file from `begin` on that was not searched yet.
        let (mut begin, mut text): (u64, Vec<u8>) = (file.metadata()?.len(), Vec::new());
        loop {
            let before_newline = &text[..text.len().saturating_sub(1)];
            let start = match before_newline.iter().rposition(|byte| *byte == b'\n') {
                Some(index) => index + 1,
                None if begin == 0 => 0,
                None => {
                    let previous = begin.saturating_sub(BLOCK_BYTES);
                    let mut block = vec![0; (begin - previous) as usize];
                    file.read_exact_at(&mut block, previous)?;
                    block.append(&mut text);
                    (begin, text) = (previous, block);
                    continue;
                }
            };
            if self.decoder.ends_line(&text[start..]).is_some_and(|ends_line| self.begins_after(ends_line)) {
                return Ok(Some(begin + text.len() as u64));
            }
            if start == 0 {
                return Ok(None);
            }
            text.truncate(start);
        }
    }

    /// A compressed file can be read only from its beginning.
    fn forwards(&mut self, file: &mut OpenFile) -> io::Result<Option<u64>> {
        let (mut file, mut record, mut offset) = (BufReader::new(file), Vec::new(), 0);
        // These are the ends of the last lines, and that of the last record.
        let mut ends: VecDeque<(u64, bool)> = VecDeque::new();
        while file.read_until(b'\n', &mut record)? > 0 {
            offset += record.len() as u64;
            if let Some(ends_line) = self.decoder.ends_line(&record) {
                ends.pop_back_if(|(_, ends_line)| !*ends_line);
                if ends_line && ends.len() as u64 > self.missing {
                    ends.pop_front();
                }
                ends.push_back((offset, ends_line));
            }
            record.clear();
        }
        Ok(ends.into_iter().rev().find(|(_, ends_line)| self.begins_after(*ends_line)).map(|(end, _)| end))
    }

    /// Returns whether the lines begin after this record, and counts it otherwise.
    fn begins_after(&mut self, ends_line: bool) -> bool {
        // The last line may have no newline.
        if !(std::mem::take(&mut self.is_at_end) || ends_line) {
            return false;
        }
        let Some(missing) = self.missing.checked_sub(1) else { return true };
        self.missing = missing;
        false
    }
}
