//! The folder with the files of one build. It is removed when its last user has ended.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, Seek};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::TryStreamExt;
use nix::sys::memfd::{MFdFlags, memfd_create};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::{BuildError, BuildOptions};
use crate::Error;
use crate::blocking::blocking;
use crate::image::RegistryAuth;
use crate::image::store::SavedArchive;

/// The folder with a link to each secret.
pub const SECRET_LINKS: &str = "secret-links";

/// Passwords and secrets must not reach the disk. They are files in memory, to which the folder has only links.
pub struct Workspace {
    folder: PathBuf,
    logins: File,
    secrets: Vec<File>,
}

impl Workspace {
    /// The folder `logins` has the form of Docker's configuration. Each secret is named by its position.
    pub fn create(parent: &Path, options: &BuildOptions) -> Result<Arc<Self>, Error> {
        let folder = parent.join(format!("{:016x}", rand::random::<u64>()));
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder)
            .map_err(Error::io("create", &folder))?;

        let logins =
            link_to_memory(&folder.join("logins"), "config.json", config(&options.logins).as_bytes())?;
        let mut workspace = Self { folder, logins, secrets: Vec::new() };
        for (position, secret) in options.secrets.values().enumerate() {
            let file = link_to_memory(&workspace.path(SECRET_LINKS), &position.to_string(), secret.expose())?;
            workspace.secrets.push(file);
        }
        Ok(Arc::new(workspace))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The file in memory, for a tool that does not see swarmd's process.
    pub fn logins(&self) -> Result<File, Error> {
        self.logins.try_clone().map_err(Error::io("open the logins of", &self.folder))
    }

    pub async fn spool(&self, mut archive: SavedArchive, name: &str) -> Result<File, Error> {
        let path = self.path(name);
        let opened =
            tokio::fs::File::options().read(true).write(true).create(true).truncate(true).open(&path).await;
        let mut file = opened.map_err(Error::io("create", &path))?;
        while let Some(chunk) = archive.chunks.try_next().await? {
            file.write_all(&chunk).await.map_err(Error::io("write", &path))?;
        }
        file.flush().await.map_err(Error::io("write", &path))?;
        Ok(file.into_std().await)
    }

    /// Unpacks a plain tar file into the folder `name`, and returns its path.
    pub async fn unpack(self: &Arc<Self>, archive: File, name: &'static str) -> Result<PathBuf, BuildError> {
        let workspace = self.clone();
        let unpacking = move || unpack(archive, &workspace.path(name));
        let unpacked = blocking(unpacking).await;
        unpacked.map(|()| self.path(name)).map_err(|error| BuildError::Context(proto::with_causes(&error)))
    }
}

fn config(logins: &BTreeMap<String, RegistryAuth>) -> String {
    let entry = |login: &RegistryAuth| {
        let pair = format!("{}:{}", login.username, login.password);
        let auth = if login.username.is_empty() { String::new() } else { STANDARD.encode(pair) };
        json!({ "auth": auth, "identitytoken": login.identity_token, "registrytoken": login.registry_token })
    };
    let auths = Value::from_iter(logins.iter().map(|(address, login)| (address.clone(), entry(login))));
    json!({ "auths": auths }).to_string()
}

/// Writes a file in memory, and links to it from `folder`. The link works as long as the returned file is open.
fn link_to_memory(folder: &Path, name: &str, content: &[u8]) -> Result<File, Error> {
    let write = || {
        let file = File::from(memfd_create(name, MFdFlags::MFD_CLOEXEC)?);
        file.write_all_at(content, 0)?;

        fs::create_dir_all(folder)?;
        symlink(format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()), folder.join(name))?;
        io::Result::Ok(file)
    };
    write().map_err(Error::io("write to", folder))
}

/// The library writes nothing outside of `folder`, whatever names and links the archive has.
fn unpack(mut archive: File, folder: &Path) -> io::Result<()> {
    fs::create_dir(folder)?;
    archive.rewind()?;
    let mut archive = tar::Archive::new(BufReader::new(archive));
    archive.set_preserve_permissions(true);
    // BuildKit keeps a file of an earlier context if its size and time are the same, and tar has whole seconds only.
    let nanos = rand::random_range(0..1_000_000_000);
    // The error of the library would quote the file.
    let damaged = |_| io::Error::other("it is no tar file, or it is damaged");
    for entry in archive.entries()? {
        let mut entry = entry.map_err(damaged)?;
        if !entry.unpack_in(folder)? {
            return Err(io::Error::other(format!("{} is outside of it", entry.path()?.display())));
        }
        let time = UNIX_EPOCH.checked_add(Duration::new(entry.header().mtime().unwrap_or(0), nanos));
        if let Some(time) = time.filter(|_| entry.header().entry_type().is_file()) {
            let name = entry.path()?;
            File::open(folder.join(name.strip_prefix("/").unwrap_or(&name)))?.set_modified(time)?;
        }
    }
    Ok(())
}

impl Drop for Workspace {
    fn drop(&mut self) {
        // A large context takes seconds. The runtime waits for this before it ends.
        let path = std::mem::take(&mut self.folder);
        drop(tokio::task::spawn_blocking(move || fs::remove_dir_all(path)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_in_the_context_leads_no_file_out_of_it() {
        let root = tempfile::tempdir().unwrap();
        let mut archive = tar::Builder::new(tempfile::tempfile().unwrap());
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        header.set_entry_type(tar::EntryType::Symlink);
        archive.append_link(&mut header.clone(), "link", root.path()).unwrap();
        header.set_entry_type(tar::EntryType::Regular);
        archive.append_data(&mut header, "link/file", io::empty()).unwrap();
        assert!(unpack(archive.into_inner().unwrap(), &root.path().join("context")).is_err());
        assert!(!root.path().join("file").exists());
    }
}
