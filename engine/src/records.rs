//! Keeps objects as JSON files, one for each, that survive a crash and a loss of power. Only root can read them.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    record: T,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {}", path.display())]
pub struct Error {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

/// The records in one directory. The caller makes sure that a key is a file name, and that only one call at a time writes it.
#[derive(Debug, Clone)]
pub struct Records {
    directory: PathBuf,
    is_synced: bool,
}

impl Records {
    pub fn open(directory: PathBuf) -> Result<Self, Error> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(failed("create", &directory))?;
        Ok(Self { directory, is_synced: true })
    }

    /// For records that mean nothing after a reboot. They are written faster, and a loss of power may damage them.
    pub fn without_sync(self) -> Self {
        Self { is_synced: false, ..self }
    }

    /// All keys, each with its record or the reason why that cannot be read. It blocks, and is meant for the start.
    pub fn load<T: DeserializeOwned>(&self) -> Result<Vec<Loaded<T>>, Error> {
        let mut records = Vec::new();
        for entry in fs::read_dir(&self.directory).map_err(failed("read", &self.directory))? {
            let path = entry.map_err(failed("read", &self.directory))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            match name.strip_suffix(".json") {
                Some(key) => records.push((key.to_owned(), read(&path).map_err(failed("read", &path)))),
                None if name.ends_with(".new") => fs::remove_file(&path).map_err(failed("remove", &path))?,
                None => {}
            }
        }
        Ok(records)
    }

    pub async fn save<T: Serialize>(&self, key: &str, record: &T) -> Result<(), Error> {
        let text = serde_json::to_vec(&Versioned { format: FORMAT, record }).map_err(io::Error::from);
        let is_synced = self.is_synced;
        self.change("write", key, move |path| replace(path, &text?, is_synced)).await
    }

    /// Succeeds if there is no such record.
    pub async fn remove(&self, key: &str) -> Result<(), Error> {
        self.change("remove", key, |path| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
        .await
    }

    async fn change(
        &self,
        action: &'static str,
        key: &str,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Error> {
        let path = self.directory.join(format!("{key}.json"));
        let (directory, error) = (self.is_synced.then(|| self.directory.clone()), failed(action, &path));
        let changed = tokio::task::spawn_blocking(move || {
            change(&path)?;
            directory.map_or(Ok(()), |directory| File::open(directory)?.sync_all())
        });
        changed.await.unwrap_or_else(|panic| Err(panic.into())).map_err(error)
    }
}

/// A key with its record.
pub type Loaded<T> = (String, Result<T, Error>);

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    let text = fs::read(path)?;
    let Versioned { format, record: IgnoredAny } = serde_json::from_slice(&text)?;
    if format != FORMAT {
        return Err(io::Error::other(format!("it has format {format}, which needs a newer swarmd")));
    }
    Ok(serde_json::from_slice::<Versioned<T>>(&text)?.record)
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error { action, path, source }
}

/// After a crash, the file has its old content or all of the new one.
pub(crate) fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    replace(path, content, true)?;
    sync_name(path)
}

/// Returns once the creation, renaming or removal of `path` is on disk.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

fn replace(path: &Path, content: &[u8], is_synced: bool) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(content)?;
    if is_synced {
        file.sync_data()?;
    }
    fs::rename(new, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unreadable_record_is_named_and_hides_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let records = Records::open(folder.path().to_owned()).unwrap();
        for (key, value) in [("a.b", 1), ("a.b", 2), ("gone", 3)] {
            records.save(key, &value).await.unwrap();
        }
        records.remove("gone").await.unwrap();
        fs::write(folder.path().join("half.new"), "{").unwrap();
        fs::write(folder.path().join("later.json"), r#"{"format":2,"record":[]}"#).unwrap();

        let mut loaded = records.load::<u32>().unwrap();
        loaded.sort_by(|one, other| one.0.cmp(&other.0));
        let [(_, Ok(2)), (_, Err(error))] = &loaded[..] else { panic!("{loaded:?}") };
        assert!(
            proto::with_causes(error).ends_with("later.json: it has format 2, which needs a newer swarmd")
        );
    }
}
