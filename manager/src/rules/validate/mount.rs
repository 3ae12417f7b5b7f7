//! Checks the mounts of a container.

use std::collections::BTreeSet;
use std::fmt::Display;

use proto::model::{AFFINITY_LABEL, BindOptions, Driver, Mount, MountType, VolumeOptions};

use super::limits;
use crate::error::Error;

pub const LOCAL_VOLUME_DRIVER: &str = "local";
/// The name of a volume is that of a directory.
const MAX_VOLUME_NAME_BYTES: usize = 255;

pub fn check(field: impl Display, mounts: &[Mount]) -> Result<(), Error> {
    limits::count(&field, mounts.len())?;
    let mut targets = BTreeSet::new();
    for (i, mount) in mounts.iter().enumerate() {
        let field = format_args!("{field}[{i}]");
        limits::length(format_args!("{field}.source"), &mount.source)?;
        limits::length(format_args!("{field}.target"), &mount.target)?;
        if !targets.insert(mount.target.trim_end_matches('/')) {
            let remedy = "two mounts have this target: give each its own";
            return Err(Error::invalid(format!("{field}.target"), &mount.target, remedy));
        }
    }
    Ok(())
}

/// Checks the paths and options of a mount whose placeholders are filled in. Earlier versions stored them unchecked.
/// `has_archive`: the volume is filled from an archive.
pub(super) fn check_options(field: &str, mount: &Mount, has_archive: bool) -> Result<(), Error> {
    let paths = [("source", &mount.source), ("target", &mount.target)];
    if let Some((name, path)) = paths.into_iter().find(|(_, path)| path.contains('\0')) {
        return Err(Error::invalid(format!("{field}.{name}"), path, "a zero byte is not allowed"));
    }
    refuse_options_of_other_types(field, mount)?;
    match (mount.kind, &mount.bind, &mount.volume) {
        (MountType::Bind, Some(options), _) if options.read_only_force_recursive && !mount.read_only => Err(
            Error::invalid(format!("{field}.bind_options.readonlyforcerecursive"), true, "it needs readonly"),
        ),
        (MountType::Volume, _, options) => {
            check_volume_name(&format!("{field}.source"), &mount.source)?;
            let field = format!("{field}.volume_options");
            let may_have_files = has_archive || !mount.source.is_empty();
            options.as_ref().map_or(Ok(()), |options| check_volume(&field, options, may_have_files))
        }
        _ => Ok(()),
    }
}

/// The client of version 0.1 sends a propagation with mounts of every type, so that gets only a warning.
fn refuse_options_of_other_types(field: &str, mount: &Mount) -> Result<(), Error> {
    let bind = mount.bind.map(|options| BindOptions { propagation: Default::default(), ..options });
    let options = [
        ("bind", MountType::Bind, is_set(bind.as_ref())),
        ("volume", MountType::Volume, is_set(mount.volume.as_ref())),
        ("tmpfs", MountType::Tmpfs, is_set(mount.tmpfs.as_ref())),
    ];
    match options.into_iter().find(|(_, kind, is_set)| *is_set && *kind != mount.kind) {
        Some((name, ..)) => Err(Error::Refused {
            field: format!("{field}.{name}_options"),
            reason: format!("only a mount of the type {name} has them: leave them out"),
        }),
        None => Ok(()),
    }
}

fn is_set<T: Default + PartialEq>(options: Option<&T>) -> bool {
    options.is_some_and(|options| *options != T::default())
}

/// A volume without a name goes with its task.
fn check_volume_name(field: &str, name: &str) -> Result<(), Error> {
    let is_valid = name.len() <= MAX_VOLUME_NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if name.is_empty() || is_valid {
        return Ok(());
    }
    let remedy = "the name of a volume has up to 255 letters, digits and, after the first, _ . -; use type=bind for a path";
    Err(Error::invalid(field, name, remedy))
}

fn check_volume(field: &str, options: &VolumeOptions, may_have_files: bool) -> Result<(), Error> {
    let VolumeOptions { labels, driver, subpath, no_copy: _ } = options;
    limits::map(format_args!("{field}.labels"), labels)?;
    if let Some(affinity) = labels.get(AFFINITY_LABEL)
        && !["required", "preferred", "none"].contains(&affinity.as_str())
    {
        let field = format!("{field}.labels[{AFFINITY_LABEL}]");
        return Err(Error::invalid(field, affinity, "required, preferred or none is needed"));
    }
    let at = format!("{field}.subpath");
    limits::length(&at, subpath)?;
    if subpath.starts_with('/') || subpath.contains('\0') || subpath.split('/').any(|part| part == "..") {
        return Err(Error::invalid(at, subpath, "a relative path without .. is needed"));
    }
    if !subpath.is_empty() && !may_have_files {
        return Err(Error::invalid(at, subpath, "a volume without a name has no such path: give a source"));
    }
    driver.as_ref().map_or(Ok(()), |driver| check_driver(&format!("{field}.driver_config"), driver))
}

/// No error shows the value of an option, which may hold a password. Only a plugin knows its own options.
fn check_driver(field: &str, Driver { name, options }: &Driver) -> Result<(), Error> {
    limits::length(format_args!("{field}.name"), name)?;
    if !name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Error::invalid(format!("{field}.name"), name, "local or the name of a plugin is needed"));
    }
    limits::count(format_args!("{field}.options"), options.len())?;
    options.keys().try_for_each(|option| limits::length(format_args!("{field}.options"), option))?;
    if options.is_empty() || !["", LOCAL_VOLUME_DRIVER].contains(&name.as_str()) {
        return Ok(());
    }
    let refused = |option: &str, reason: &str| {
        Err(Error::Refused {
            field: format!("{field}.options[{}]", option.escape_debug()),
            reason: reason.into(),
        })
    };
    if let Some(option) = options.keys().find(|option| !["type", "device", "o"].contains(&option.as_str())) {
        return refused(option, "the driver local has only the options type, device and o");
    }
    match ["type", "device"].into_iter().find(|option| !options.contains_key(*option)) {
        Some(option) => refused(option, "the driver local needs this option together with the others"),
        None => Ok(()),
    }
}
