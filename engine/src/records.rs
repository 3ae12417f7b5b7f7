//! Keeps objects as JSON files, one for each, that survive a crash and a loss of power. Only root can read them.

mod file;
mod spare;

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

pub(crate) use file::{is_damaged, sync_name, write_atomically};
pub(crate) use spare::Spare;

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
    spare: Option<Spare>,
}

impl Records {
    pub fn open(directory: PathBuf) -> Result<Self, Error> {
        if !directory.exists() {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
            // Its parent may be new too.
            let synced = created.and_then(|()| directory.ancestors().take(2).try_for_each(sync_name));
            synced.map_err(failed("create", &directory))?;
        }
        Ok(Self { directory, is_synced: true, spare: None })
    }

    /// For records that cannot be rebuilt. It restores the damaged ones, and blocks meanwhile.
    pub fn with_spare(self) -> Self {
        let spare = Spare::of(&self.directory);
        spare.reconcile(&self.directory);
        Self { spare: Some(spare), ..self }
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
        self.change("write", key, move |path| file::replace(path, &text?, is_synced)).await
    }

    /// Succeeds if there is no such record.
    pub async fn remove(&self, key: &str) -> Result<(), Error> {
        self.change("remove", key, file::remove).await
    }

    async fn change(
        &self,
        action: &'static str,
        key: &str,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Error> {
        let path = self.directory.join(format!("{key}.json"));
        let error = failed(action, &path);
        let is_synced = self.is_synced;
        let spare = self.spare.clone();

        let changed = tokio::task::spawn_blocking(move || {
            change(&path)?;
            if is_synced {
                sync_name(&path)?;
            }
            if let Some(spare) = spare {
                spare.follow(&path);
            }
            Ok(())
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

    #[tokio::test]
    async fn a_record_and_its_spare_copy_repair_each_other_and_go_together() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Records::open(folder.path().join("kind")).unwrap().with_spare();
        let record = folder.path().join("kind/a.json");
        let copy = folder.path().join("spare/kind/a.json");
        open().save("a", &1).await.unwrap();
        open().save("a", &2).await.unwrap();

        for damaged in [&record, &copy, &record] {
            fs::write(damaged, "{").unwrap();
            assert!(matches!(open().load::<u32>().unwrap()[..], [(_, Ok(2))]));
        }

        open().remove("a").await.unwrap();
        assert!(!copy.exists());
    }
}
