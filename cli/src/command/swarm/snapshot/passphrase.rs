//! Chooses the passphrase that seals or opens a snapshot.
//!
//! Without `--passphrase-file` it is the unlock key, since a passphrase on a manager's disk would defeat autolock. A swarm
//! without autolock gets a random passphrase, which is stored beside the user's contexts.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use clap::Args;
use identity::UnlockKey;
use proto::model::id;
use proto::snapshot_file;
use proto::wire::GetUnlockKeyRequest;
use tempfile::NamedTempFile;

use super::folder::sync_folder_of;
use crate::client::{Answer as _, Client, contexts};
use crate::input::text_file;

#[derive(Debug, Args)]
pub struct Passphrase {
    /// File with the snapshot's passphrase in its first line; - is standard input [default: the unlock key, else a random
    /// passphrase in ~/.config/swarmctl/backup-passphrase]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl Passphrase {
    /// Also returns where the user finds it.
    pub async fn for_sealing(&self, client: &Client) -> Result<(String, String)> {
        let file = match &self.passphrase_file {
            Some(file) => file.clone(),
            None => match unlock_key(client).await? {
                Some(key) => return Ok((key, "the swarm's current unlock key".into())),
                None => ensure_stored().context("cannot store a passphrase; use --passphrase-file")?,
            },
        };

        let (passphrase, _) = read_passphrase(&file)?;
        Ok((passphrase, format!("in {}", file.display())))
    }

    /// Runs `attempt` with the passphrases that may open `snapshot`. An empty one stands for none.
    pub async fn unseal<T>(
        &self,
        client: &Client,
        snapshot: &Path,
        attempt: impl AsyncFn(String) -> Result<T>,
    ) -> Result<T> {
        if let Some(file) = &self.passphrase_file {
            let (passphrase, earlier) = read_passphrase(file)?;
            return try_each(passphrase, earlier, attempt).await;
        }
        if !is_sealed(snapshot) {
            return Box::pin(attempt(String::new())).await;
        }

        // A machine that restores a swarm is in none, and has no unlock key.
        let key = unlock_key(client).await.ok().flatten();
        let Some(file) = stored_path().ok().filter(|file| file.exists()) else {
            return Box::pin(attempt(key.unwrap_or_default())).await;
        };
        let (stored, _) = read_passphrase(&file)?;
        let result = try_each(stored, key, attempt).await;
        result.with_context(|| {
            format!("with the passphrase in {}, since --passphrase-file names no other", file.display())
        })
    }
}

async fn try_each<T>(
    first: String,
    second: Option<String>,
    attempt: impl AsyncFn(String) -> Result<T>,
) -> Result<T> {
    match (Box::pin(attempt(first)).await, second) {
        (Err(error), Some(second)) => Box::pin(attempt(second)).await.map_err(|later| {
            // The second passphrase may be right, and the attempt may have failed for another reason.
            if format!("{later:#}") == format!("{error:#}") {
                error
            } else {
                anyhow!("{error:#}; with the other known passphrase: {later:#}")
            }
        }),
        (result, _) => result,
    }
}

/// False for a pipe, which can be read only once.
fn is_sealed(snapshot: &Path) -> bool {
    let mut prefix = [0; snapshot_file::PREFIX_BYTES];
    snapshot.is_file()
        && File::open(snapshot).and_then(|mut file| file.read_exact(&mut prefix)).is_ok()
        && snapshot_file::is_sealed(&prefix)
}

async fn unlock_key(client: &Client) -> Result<Option<String>> {
    let answer = client.for_local_reads().ca().get_unlock_key(GetUnlockKeyRequest {}).await.answer()?;
    Ok(UnlockKey::from_bytes(&answer.unlock_key).ok().map(|key| key.to_string()))
}

fn stored_path() -> Result<PathBuf> {
    Ok(contexts::path().context("there is no home directory")?.with_file_name("backup-passphrase"))
}

/// An existing file is never replaced, since earlier backups need it.
fn ensure_stored() -> Result<PathBuf> {
    let path = stored_path()?;
    if path.exists() {
        return Ok(path);
    }

    let folder = path.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(folder)?;

    // Only its owner can read a temporary file.
    let mut file = NamedTempFile::new_in(folder)?;
    writeln!(file, "{}", id::encode(rand::random()))?;
    file.as_file().sync_all()?;
    file.persist_noclobber(&path)?;
    sync_folder_of(&path)?;
    Ok(path)
}

/// Also returns the passphrase that version 0.1 read from the same file, if that was another.
fn read_passphrase(path: &Path) -> Result<(String, Option<String>)> {
    let bytes = if path == Path::new("-") {
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).map(|_| bytes)
    } else {
        std::fs::read(path)
    };
    let bytes = bytes.with_context(|| format!("cannot read {}", path.display()))?;
    passphrases(&bytes).map_err(|error| anyhow!("--passphrase-file {}: {error}", path.display()))
}

/// Version 0.1 took a byte order mark for a part of the passphrase.
fn passphrases(file: &[u8]) -> Result<(String, Option<String>), String> {
    let passphrase = first_line(&text_file::decode(file)?);
    if passphrase.is_empty() {
        return Err("its first line is empty".into());
    }
    let earlier = str::from_utf8(file).ok().map(first_line).filter(|earlier| *earlier != passphrase);
    Ok((passphrase, earlier))
}

fn first_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_passphrase() {
        let secret = || "correct horse".to_owned();
        assert_eq!(passphrases(b"correct horse\r\nsecond line"), Ok((secret(), None)));
        let earlier = Some("\u{feff}correct horse".to_owned());
        assert_eq!(passphrases(b"\xef\xbb\xbfcorrect horse\n"), Ok((secret(), earlier)));
        assert!(passphrases(b"\xef\xbb\xbf\n").unwrap_err().contains("first line is empty"));
    }

    #[tokio::test]
    async fn each_candidate_is_tried_and_no_error_is_lost() {
        let open = async |right: &str| {
            let attempt = async |tried: String| -> Result<()> {
                anyhow::ensure!(tried == right, "{tried} is wrong");
                Ok(())
            };
            try_each("first".into(), Some("second".into()), attempt).await
        };

        open("first").await.unwrap();
        open("second").await.unwrap();
        let error = open("other").await.unwrap_err().to_string();
        assert_eq!(error, "first is wrong; with the other known passphrase: second is wrong");
    }
}
