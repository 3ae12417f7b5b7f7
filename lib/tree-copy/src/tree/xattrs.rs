//! Reads and writes the extended attributes that belong to the data, rather than to a machine or a file system.

use std::path::Path;

use rustix::buffer::spare_capacity;
use rustix::fs::XattrFlags;
use rustix::io::{self, Errno};

use crate::entry::Xattrs;
use crate::error::{Context, Error, Result};
use crate::path::TreePath;

/// The kernel's limit for a value, and for the list of names.
const MAX_VALUE_BYTES: usize = 64 << 10;
const MAX_TOTAL_BYTES: usize = 256 << 10;

const PORTABLE: &[&str] = &["user.", "trusted.", "security.", "system.posix_acl_"];

/// XFS shows ACLs a second time, in its own format. The others depend on a machine's policy or keys.
const LOCAL: &[&str] =
    &["trusted.SGI_", "security.selinux", "security.SMACK64", "security.ima", "security.evm"];

fn is_portable(name: &[u8]) -> bool {
    let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix.as_bytes()));
    is_among(PORTABLE) && !is_among(LOCAL)
}

fn names(location: &Path) -> io::Result<Vec<Vec<u8>>> {
    // Most entries have none, and asking for the length spares the kernel a large buffer.
    if let Ok(0) | Err(Errno::NOTSUP) = rustix::fs::llistxattr_query(location) {
        return Ok(Vec::new());
    }

    let mut list = Vec::with_capacity(MAX_VALUE_BYTES);
    rustix::fs::llistxattr(location, spare_capacity(&mut list))?;
    Ok(list.split(|byte| *byte == 0).filter(|name| is_portable(name)).map(Vec::from).collect())
}

pub fn read(location: &Path) -> io::Result<Xattrs> {
    let mut xattrs = Xattrs::new();
    let mut total_bytes = 0;

    for name in names(location)? {
        let mut value = Vec::with_capacity(MAX_VALUE_BYTES);
        total_bytes += match rustix::fs::lgetxattr(location, &name[..], spare_capacity(&mut value)) {
            Err(Errno::NODATA) => continue,
            length => length?,
        };
        if total_bytes > MAX_TOTAL_BYTES {
            return Err(Errno::TOOBIG);
        }
        value.shrink_to_fit();
        xattrs.insert(name, value);
    }
    Ok(xattrs)
}

/// Replaces all attributes at `location`, including inherited ACLs. `path` names the entry in errors.
pub fn write(location: &Path, xattrs: &Xattrs, path: &TreePath) -> Result<()> {
    for name in names(location).context("inspect", path)? {
        rustix::fs::lremovexattr(location, &name[..]).context("remove an extended attribute of", path)?;
    }

    for (name, value) in xattrs.iter().filter(|(name, _)| is_portable(name)) {
        match rustix::fs::lsetxattr(location, &name[..], value, XattrFlags::empty()) {
            // ext4 has one block for all attributes of a file, and reports its end as a full disk.
            Err(Errno::NOSPC) if has_free_blocks(location) => return Err(refused(path, name, value)),
            Err(Errno::NOTSUP | Errno::TOOBIG | Errno::RANGE) => return Err(refused(path, name, value)),
            result => result.context("set an extended attribute of", path)?,
        }
    }
    Ok(())
}

fn has_free_blocks(location: &Path) -> bool {
    let space = location.parent().and_then(|folder| rustix::fs::statvfs(folder).ok());
    space.is_some_and(|space| space.f_bavail * space.f_frsize > MAX_TOTAL_BYTES as u64)
}

fn refused(path: &TreePath, name: &[u8], value: &[u8]) -> Error {
    let reason = format!(
        "the copy's file system cannot store its extended attribute {} of {} bytes; remove the attribute, or \
         copy to the same kind of file system",
        name.escape_ascii(),
        value.len()
    );
    Error::Unsupported { path: path.into(), reason }
}
