//! Hands a secret to a program that takes only paths.

use std::fs::File;
use std::io::{self, Write as _};

/// The file is gone when this is dropped.
pub(crate) struct PrivateFile {
    pub path: String,
    #[cfg(target_os = "linux")]
    _file: File,
    #[cfg(not(target_os = "linux"))]
    _file: tempfile::NamedTempFile<File>,
}

impl PrivateFile {
    /// The file exists only in memory.
    #[cfg(target_os = "linux")]
    pub fn new(content: &[u8]) -> io::Result<Self> {
        use std::os::fd::AsRawFd as _;
        use std::os::unix::fs::PermissionsExt as _;

        use nix::sys::memfd::{MFdFlags, memfd_create};

        let mut file = File::from(memfd_create(c"restic", MFdFlags::MFD_CLOEXEC)?);
        file.set_permissions(std::fs::Permissions::from_mode(0o600))?;
        file.write_all(content)?;

        // ssh closes the descriptors that it inherits, so the path leads through this process.
        let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
        Ok(Self { path, _file: file })
    }

    /// Only `backup recover` runs here, whose user has the same secret in a file already.
    #[cfg(not(target_os = "linux"))]
    pub fn new(content: &[u8]) -> io::Result<Self> {
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(content)?;
        Ok(Self { path: file.path().display().to_string(), _file: file })
    }
}
