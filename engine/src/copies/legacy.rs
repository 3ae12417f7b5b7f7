//! Serves a leader of 0.4, whose standbys keep no history. It names the volumes that must not have been emptied, and
//! recognises a refusal by its words.

use std::fs;

use super::live::Live;
use super::{Copies, Error, VolumeRef};

/// A node of 0.4 has left such a file in a volume's state when a container started on the empty volume.
const MARK: &str = "started-empty.";

impl Copies {
    pub async fn check_not_emptied(&self, volumes: Vec<VolumeRef>) -> Result<(), Error> {
        self.on_thread(move |copies| {
            for volume in volumes {
                let live = Live::locate(copies.runtime.volumes(), &volume)?;
                live.check_present()?;
                if live.is_empty() || is_marked(&live) {
                    return Err(Error::Emptied { volume: volume.name });
                }
            }
            Ok(())
        })
        .await
    }
}

fn is_marked(live: &Live) -> bool {
    let mut entries = fs::read_dir(&live.state).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().as_encoded_bytes().starts_with(MARK.as_bytes()))
}
