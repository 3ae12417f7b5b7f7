//! Recognises `swarmctl` 0.1 by its executable.
//!
//! Versions 0.1 and 0.2 report no capabilities and send the same requests, byte for byte, but no answer suits both: 0.1
//! fails on a service's ports, and 0.2 would remove them with its next update if it did not get them. The process at the
//! other end of the unix socket is the only difference. Its executable is searched for a message that only 0.1 has.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use parking_lot::Mutex;

/// The message, in two parts so that no executable with this code contains it.
const MESSAGE: [&str; 2] = ["the daemon does not know this request;", "is it of another version?"];

/// Even a debug build has its constants within this part of the file.
const MAX_SEARCHED_BYTES: u64 = 64 << 20;
const MAX_REMEMBERED: usize = 64;

/// Device, inode, and the time of the last change.
type FileId = (u64, u64, i64);

/// Remembers the result for each executable, so that it is read once.
#[derive(Debug, Default)]
pub(in crate::api) struct Executables(Mutex<HashMap<FileId, bool>>);

impl Executables {
    /// A process that has ended, or is in another PID namespace, is not recognised.
    pub async fn is_swarmctl_0_1(self: &Arc<Self>, pid: i32) -> bool {
        let executables = Arc::clone(self);
        let searched = tokio::task::spawn_blocking(move || executables.search(pid)).await;
        matches!(searched, Ok(Ok(true)))
    }

    fn search(&self, pid: i32) -> io::Result<bool> {
        let file = File::open(format!("/proc/{pid}/exe"))?;
        let metadata = file.metadata()?;
        let id = (metadata.dev(), metadata.ino(), metadata.ctime());
        if let Some(known) = self.0.lock().get(&id) {
            return Ok(*known);
        }
        let found = has_message(file.take(MAX_SEARCHED_BYTES))?;
        let mut remembered = self.0.lock();
        if remembered.len() == MAX_REMEMBERED {
            remembered.clear();
        }
        remembered.insert(id, found);
        Ok(found)
    }
}

fn has_message(file: impl Read) -> io::Result<bool> {
    let message = MESSAGE.join(" ");
    let (mut file, mut piece) = (BufReader::new(file), Vec::new());
    while file.read_until(b'?', &mut piece)? > 0 {
        if piece.ends_with(message.as_bytes()) {
            return Ok(true);
        }
        piece.clear();
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_executable_with_the_message_is_recognised() {
        let old = format!("\x7fELF?{}{}more?", "\0".repeat(8170), MESSAGE.join(" "));
        assert!(has_message(old.as_bytes()).unwrap());
        let own = std::process::id().cast_signed();
        assert!(!Executables::default().search(own).unwrap());
        assert!(!Arc::new(Executables::default()).is_swarmctl_0_1(0).await);
    }
}
