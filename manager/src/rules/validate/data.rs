//! Checks secrets and configs, and the targets at which a container has them. No error shows any of their data.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use proto::convert::{self, Within};
use proto::model::{ContainerSpec, DataKind, DataReference, DataSpec, DataTarget, MountType};
use proto::units;

use super::{annotations, labels, limits};
use crate::error::Error;

/// `MAX_ARG_STRLEN` of the kernel, which includes the name, the equals sign and a zero byte.
const MAX_VARIABLE_BYTES: usize = 128 << 10;
/// The size limit of all labels. With the largest data they fit into one message to a node.
const MAX_LABEL_BYTES: usize = 256 << 10;
const MAX_MODE: u32 = 0o7777;

pub fn spec(spec: Option<impl TryInto<DataSpec, Error = convert::Error>>) -> Result<DataSpec, Error> {
    Ok(spec.ok_or_else(|| convert::Error::missing("spec"))?.try_into().within("spec")?)
}

pub fn new(spec: &DataSpec) -> Result<(), Error> {
    of_stack(spec)?;
    if spec.data.expose().is_empty() {
        let reason = format!("the {} is empty: give it at least one byte", spec.kind.name());
        return Err(Error::Refused { field: "spec.data".into(), reason });
    }
    Ok(())
}

/// A stack's secret or config may be empty: Compose projects use that for a password that is not set.
pub(super) fn of_stack(spec: &DataSpec) -> Result<(), Error> {
    annotations::data_name("spec.annotations.name", &spec.annotations.name)?;
    changed(spec)
}

/// Checks the spec of an update, which needs neither a name nor data.
pub fn changed(spec: &DataSpec) -> Result<(), Error> {
    let (kind, bytes, max) = (spec.kind.name(), spec.data.expose().len(), spec.kind.max_bytes());
    if bytes > max {
        let allowed = units::bytes(max as u64);
        let reason = format!("the {kind} has {bytes} bytes, at most {allowed} ({max} bytes) are allowed");
        return Err(Error::Refused { field: "spec.data".into(), reason });
    }
    limits::length("spec.annotations.name", &spec.annotations.name)?;
    if spec.annotations.labels.is_empty() {
        return Ok(());
    }
    labels("spec.annotations", &spec.annotations)?;
    let label_bytes = spec.annotations.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    limits::size("spec.annotations.labels", label_bytes, MAX_LABEL_BYTES)
}

/// Returns the reason why the data cannot be the value of the variable `name`.
pub fn variable_value(name: &str, spec: &DataSpec) -> Result<(), &'static str> {
    let data = spec.data.expose();
    if data.contains(&0) {
        Err("its value cannot contain a zero byte")
    } else if name.len() + data.len() + 2 > MAX_VARIABLE_BYTES {
        Err("its value is limited to 128 KiB")
    } else if str::from_utf8(data).is_err() {
        Err("its value must be text in UTF-8")
    } else {
        Ok(())
    }
}

/// Each reference of the container, with its field.
fn references(container: &ContainerSpec) -> impl Iterator<Item = (String, &DataReference)> {
    let numbered = |kind| container.references_of(kind).enumerate();
    let all = numbered(DataKind::Secret).chain(numbered(DataKind::Config));
    all.map(|(i, reference)| (format!("spec.task.container.{}s[{i}]", reference.kind.name()), reference))
}

/// Checks the references as far as that is possible before they are resolved.
pub(super) fn check_references(container: &ContainerSpec) -> Result<(), Error> {
    limits::count("spec.task.container.secrets", container.references_of(DataKind::Secret).count())?;
    limits::count("spec.task.container.configs", container.references_of(DataKind::Config).count())?;
    for (field, reference) in references(container) {
        let kind = reference.kind.name();
        if reference.id.as_str().is_empty() && reference.name.is_empty() {
            return Err(Error::Refused {
                field,
                reason: format!("the name or the id of a {kind} is needed"),
            });
        }
        limits::length(format_args!("{field}.{kind}_id"), reference.id.as_str())?;
        limits::length(format_args!("{field}.{kind}_name"), &reference.name)?;
        limits::length(format_args!("{field}.file.name"), &reference.file)?;
        if reference.mode > MAX_MODE {
            let mode = format!("0{:o}", reference.mode);
            return Err(Error::invalid(format!("{field}.file.mode"), mode, "at most 07777 is allowed"));
        }
    }
    Ok(())
}

/// Checks that each resolved reference has a file, a variable or a volume of its own.
pub fn targets(container: &ContainerSpec) -> Result<(), Error> {
    let mut variables: BTreeSet<&str> =
        container.env.iter().filter_map(|entry| entry.split('=').next()).collect();
    let mut volumes: BTreeSet<&str> =
        container.mounts_of(MountType::Volume).map(|mount| &*mount.target).collect();
    let mut paths = TakenPaths::default();
    container.mounts.iter().for_each(|mount| paths.add_with_parents(Path::new(&mount.target)));
    for (field, reference) in references(container) {
        let written = reference.written_target();
        let checked = match reference.target() {
            DataTarget::Variable(name) if name.is_empty() || name.contains(['=', '\0']) => {
                Err("env: and the name of an environment variable are needed")
            }
            DataTarget::Variable(name) if !variables.insert(name) => {
                Err("the service already sets this environment variable: set it once")
            }
            DataTarget::Archive(target) if !volumes.remove(target) => {
                Err("archive: and the target of a volume are needed, once for each volume")
            }
            DataTarget::Variable(_) | DataTarget::Archive(_) => Ok(()),
            DataTarget::File(_) if !is_file(written) => Err("the path of a file, without .., is needed"),
            DataTarget::File(path) => paths.add_file(path),
        };
        checked.map_err(|remedy| Error::invalid(format!("{field}.file.name"), written, remedy))?;
    }
    Ok(())
}

fn is_file(target: &str) -> bool {
    let goes_up = Path::new(target).components().any(|part| part == Component::ParentDir);
    !goes_up && !target.contains('\0') && !matches!(target.rsplit('/').next(), Some("" | "."))
}

/// The paths of a container at which no further file can be.
#[derive(Default)]
struct TakenPaths {
    /// The targets, and the directories above them.
    all: BTreeSet<PathBuf>,
    files: BTreeSet<PathBuf>,
}

impl TakenPaths {
    fn add_with_parents(&mut self, path: &Path) {
        self.all.extend(path.ancestors().map(Path::to_owned));
    }

    fn add_file(&mut self, path: PathBuf) -> Result<(), &'static str> {
        if self.all.contains(&path) {
            return Err("another secret, config or mount is at this target or below it: give each its own");
        }
        if path.ancestors().any(|parent| self.files.contains(parent)) {
            return Err("it is below the file of another secret or config: give each its own target");
        }
        self.add_with_parents(&path);
        self.files.insert(path);
        Ok(())
    }
}
