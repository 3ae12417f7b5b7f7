//! Says whether this process is a manager's job, which sees only its checkout and can start no program itself.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use sops::Encrypted;

/// A job's project is in this folder, and nothing else exists for it.
pub const CHECKOUT: &str = "/checkout";

pub type Decrypt = Box<dyn Fn(&Encrypted) -> io::Result<Vec<u8>> + Send + Sync>;

/// A change of the root holds for the whole process, and so does this.
static JOB: OnceLock<Decrypt> = OnceLock::new();

#[cfg(target_os = "linux")]
pub fn begin(decrypt: Decrypt) {
    JOB.get_or_init(|| decrypt);
}

pub fn is_job() -> bool {
    JOB.get().is_some()
}

pub fn decrypt(file: &Encrypted) -> io::Result<Vec<u8>> {
    match JOB.get() {
        Some(decrypt) => decrypt(file),
        None => file.decrypt(Command::new(sops::PROGRAM)).map_err(|error| match error {
            sops::Error::NoKey { .. } => {
                io::Error::other(format!("{error}: name yours in SOPS_AGE_KEY_FILE"))
            }
            error => io::Error::other(error),
        }),
    }
}

/// Says why a job cannot open a path that may well exist on its machine. The kind of the error stays.
pub fn explain(path: &Path, error: io::Error) -> io::Error {
    let is_link = || path.ancestors().any(|part| part.is_symlink() && !part.exists());
    let reason = match error.kind() {
        _ if !is_job() => return error,
        io::ErrorKind::NotFound if !path.starts_with(CHECKOUT) => "it is outside the repository",
        io::ErrorKind::NotFound if is_link() => "it is a link to something that the repository lacks",
        io::ErrorKind::PermissionDenied => "it is in a submodule or in Git LFS, which are not fetched",
        _ => return error,
    };
    io::Error::new(error.kind(), reason)
}

/// In a job's checkout, Git tracks every file.
pub fn all_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![PathBuf::new()];

    while let Some(inner) = folders.pop() {
        for entry in folder.join(&inner).read_dir().into_iter().flatten().flatten() {
            let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if is_folder { &mut folders } else { &mut files }.push(inner.join(entry.file_name()));
        }
    }
    files
}
