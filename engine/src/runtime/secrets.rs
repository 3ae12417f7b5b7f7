//! Keeps the secrets and configs of a container in a tmpfs. See `docs/internals/engine.md`.
//!
//! Its files are bound into the container one by one. The variables are read from it by [`runc_wrapper`](super::runc_wrapper).
//!
//! Invariant: no value is written before the tmpfs is mounted, and none is in an error.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::unistd::{SysconfVar, sysconf};
use proto::model::Sensitive;

use super::host_mounts::remove_mount_point;
use super::spec::BindMount;
use super::{ContainerConfig, SecretFile};
use crate::Error;

/// The file with the variables, as a JSON object.
pub(super) const VARIABLES: &str = "variables.json";
/// This file is written last.
const COMPLETE: &str = "complete";
/// The kernel's limit for `NAME=value` with its zero byte, on machines with the smallest pages.
const MAX_VARIABLE_BYTES: usize = 128 << 10;
/// The longest form of one byte in a JSON string.
const ESCAPE_BYTES: usize = 6;
/// Room for the path of the root directory, which the wrapper adds to the specification.
const PATH_BYTES: usize = 4096;

pub(super) struct Secrets {
    files: Vec<SecretFile>,
    variables: BTreeMap<String, Arc<Sensitive<Vec<u8>>>>,
}

/// The mount point of the tmpfs, in the directory of a container's mounts.
pub(super) fn directory(mounts: &Path) -> PathBuf {
    mounts.join("secrets")
}

/// The mounts of the files in the container.
pub(super) fn binds(mounts: &Path, files: &[SecretFile]) -> Vec<BindMount> {
    let bind = |(index, file): (usize, &SecretFile)| BindMount {
        target: file.target.clone(),
        source: directory(mounts).join(index.to_string()),
        options: vec!["bind", "rprivate", "ro", "nosuid", "nodev"],
    };
    files.iter().enumerate().map(bind).collect()
}

impl Secrets {
    /// `None` if the container has none.
    pub(super) fn of(config: &ContainerConfig) -> Result<Option<Self>, Error> {
        let secrets = Self { files: config.secret_files.clone(), variables: config.secret_env.clone() };
        secrets.checked_variables()?;
        Ok(Some(secrets).filter(|secrets| !secrets.files.is_empty() || !secrets.variables.is_empty()))
    }

    /// Does nothing if an earlier call has completed. `spec_bytes` is the size of the container's specification.
    pub(super) fn write(&self, mounts: &Path, spec_bytes: usize) -> Result<(), Error> {
        let directory = directory(mounts);
        if directory.join(COMPLETE).exists() {
            return Ok(());
        }
        remove_mount_point(&directory)?;
        fs::create_dir(&directory).map_err(Error::io("create", &directory))?;
        failpoint::reached("secrets: mount");
        mount_tmpfs(&directory, self.size_bytes(spec_bytes))
            .map_err(Error::io("mount a tmpfs on", &directory))?;
        failpoint::reached("secrets: write");
        self.fill(&directory, &self.checked_variables()?).map_err(Error::io("write secrets to", directory))
    }

    fn fill(&self, directory: &Path, variables: &BTreeMap<&str, &str>) -> io::Result<()> {
        let create =
            |name: &str| File::options().write(true).create_new(true).mode(0o600).open(directory.join(name));
        for (index, secret) in self.files.iter().enumerate() {
            let mut file = create(&index.to_string())?;
            file.write_all(secret.data.expose())?;
            fchown(&file, Some(secret.uid), Some(secret.gid))?;
            file.set_permissions(Permissions::from_mode(secret.mode & 0o777))?;
        }
        if !variables.is_empty() {
            serde_json::to_writer(create(VARIABLES)?, variables)?;
        }
        create(COMPLETE).map(drop)
    }

    /// The OCI runtime would change such values silently, or quote them in its error.
    fn checked_variables(&self) -> Result<BTreeMap<&str, &str>, Error> {
        let mut checked = BTreeMap::new();
        for (name, value) in &self.variables {
            let invalid = |reason: &str| Error::config("secret variable", format!("{name:?}: {reason}"));
            if name.is_empty() || name.contains(['=', '\0']) {
                return Err(invalid("use a name without '='"));
            }
            let text = str::from_utf8(value.expose()).ok().filter(|text| !text.contains('\0'));
            let text =
                text.ok_or_else(|| invalid("its value is not UTF-8 or has a zero byte; use it as a file"))?;
            if name.len() + text.len() + 2 > MAX_VARIABLE_BYTES {
                return Err(invalid("an environment variable holds less than 128 KiB; use it as a file"));
            }
            checked.insert(name.as_str(), text);
        }
        Ok(checked)
    }

    fn size_bytes(&self, spec_bytes: usize) -> usize {
        let page = sysconf(SysconfVar::PAGE_SIZE).ok().flatten().and_then(|bytes| bytes.try_into().ok());
        let page: usize = page.unwrap_or(64 << 10);
        let mut sizes = Vec::from_iter(self.files.iter().map(|file| file.data.expose().len()));
        if !self.variables.is_empty() {
            let lengths = self.variables.iter().map(|(name, value)| name.len() + value.expose().len() + 2);
            let escaped = lengths.sum::<usize>() * ESCAPE_BYTES;
            sizes.extend([escaped, escaped + spec_bytes + PATH_BYTES]);
        }
        // The size 0 would mean no limit.
        sizes.into_iter().map(|bytes| bytes.next_multiple_of(page)).sum::<usize>().max(page)
    }
}

fn mount_tmpfs(directory: &Path, size_bytes: usize) -> io::Result<()> {
    let attempt = |more: &str| {
        let options = format!("size={size_bytes},mode=700{more}");
        mount(
            Some("tmpfs"),
            directory,
            Some("tmpfs"),
            MsFlags::MS_NODEV | MsFlags::MS_NOSUID,
            Some(&*options),
        )
    };
    match attempt(",noswap") {
        // Linux has the option since 6.4, and not in a user namespace.
        Err(Errno::EINVAL) => Ok(attempt("")?),
        mounted => Ok(mounted?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_no_variable_can_have_is_refused_and_not_shown() {
        let long = b"hush".repeat(32 << 10);
        for (name, value) in
            [("A", &b"hush\0"[..]), ("A", b"hush\xff"), ("A", &long), ("A=B", b"hush"), ("", b"hush")]
        {
            let secret_env = [(name.to_owned(), Arc::new(Sensitive::new(value.to_vec())))].into();
            let error =
                Secrets::of(&ContainerConfig { secret_env, ..ContainerConfig::default() }).err().unwrap();
            assert!(error.to_string().contains(&format!("{name:?}")) && !error.to_string().contains("hush"));
        }
    }
}
