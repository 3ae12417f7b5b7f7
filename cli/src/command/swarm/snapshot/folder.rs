//! Makes the name of a new file durable.

use std::io::ErrorKind;
use std::path::Path;

/// Writes the folder of `file` to the disk. Until then, a power cut can undo the renaming of the file.
///
/// Users may be allowed to write to a folder that they cannot open, and some network file systems cannot sync one.
pub fn sync_folder_of(file: &Path) -> std::io::Result<()> {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    match std::fs::File::open(folder.unwrap_or(Path::new("."))).and_then(|folder| folder.sync_all()) {
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::InvalidInput) => Ok(()),
        synced => synced,
    }
}
