//! Checks the mounts of a container.

use std::collections::BTreeSet;

use proto::wire::mount::{BindOptions, Type, VolumeOptions};
use proto::wire::{Driver, Mount};

use super::limits;
use crate::error::Error;
use crate::volume_affinity::AFFINITY_LABEL;

pub const LOCAL_VOLUME_DRIVER: &str = "local";
/// The name of a volume is that of a directory.
const MAX_VOLUME_NAME_BYTES: usize = 255;

pub fn check(field: &str, mounts: &[Mount]) -> Result<(), Error> {
    limits::count(field, mounts.len())?;
    let mut targets = BTreeSet::new();
    for (i, mount) in mounts.iter().enumerate() {
        let field = format!("{field}[{i}]");
        check_mount(&field, mount)?;
        if !targets.insert(mount.target.trim_end_matches('/')) {
            let remedy = "two mounts have this target: give each its own";
            return Err(Error::invalid(format!("{field}.target"), &mount.target, remedy));
        }
    }
    Ok(())
}

fn check_mount(field: &str, mount: &Mount) -> Result<(), Error> {
    let (source, target) = (format!("{field}.source"), format!("{field}.target"));
    limits::length(&source, &mount.source)?;
    limits::length(&target, &mount.target)?;
    if !mount.target.starts_with('/') || mount.target.trim_end_matches('/').is_empty() {
        return Err(Error::invalid(target, &mount.target, "an absolute path below / is needed"));
    }
    match Type::try_from(mount.r#type) {
        Ok(Type::Bind) if !mount.source.starts_with('/') => {
            Err(Error::invalid(source, &mount.source, "a bind mount needs an absolute path of the node"))
        }
        Ok(Type::Tmpfs) if !mount.source.is_empty() => {
            Err(Error::invalid(source, &mount.source, "a tmpfs mount has no source"))
        }
        Ok(Type::Tmpfs) => check_tmpfs(field, mount),
        Ok(Type::Bind | Type::Volume) => Ok(()),
        Ok(Type::Cluster) => Err(Error::Refused {
            field: format!("{field}.type"),
            reason: "cluster volumes are not supported (see docs/reference/differences.md): use type=volume, with a plugin or NFS".into(),
        }),
        Ok(Type::Npipe) => Err(Error::unsupported(format!("{field}.type"), "named pipes")),
        Err(_) => Err(Error::invalid(format!("{field}.type"), mount.r#type, "bind, volume or tmpfs is needed")),
    }
}

fn check_tmpfs(field: &str, mount: &Mount) -> Result<(), Error> {
    let size = mount.tmpfs_options.as_ref().map_or(0, |options| options.size_bytes);
    if size >= 0 {
        return Ok(());
    }
    Err(Error::invalid(format!("{field}.tmpfs_options.size_bytes"), size, "0 or more is needed"))
}

/// Checks the paths and options of a mount whose placeholders are filled in. Earlier versions stored them unchecked.
pub(super) fn check_options(field: &str, mount: &Mount) -> Result<(), Error> {
    let paths = [("source", &mount.source), ("target", &mount.target)];
    if let Some((name, path)) = paths.into_iter().find(|(_, path)| path.contains('\0')) {
        return Err(Error::invalid(format!("{field}.{name}"), path, "a zero byte is not allowed"));
    }
    refuse_options_of_other_types(field, mount)?;
    match (mount.r#type(), &mount.bind_options, &mount.volume_options) {
        (Type::Bind, Some(options), _) => {
            check_bind(&format!("{field}.bind_options"), options, mount.readonly)
        }
        (Type::Volume, _, options) => {
            check_volume_name(&format!("{field}.source"), &mount.source)?;
            let field = format!("{field}.volume_options");
            options.as_ref().map_or(Ok(()), |options| check_volume(&field, options, &mount.source))
        }
        _ => Ok(()),
    }
}

/// The client of version 0.1 sends a propagation with mounts of every type, so that gets only a warning.
fn refuse_options_of_other_types(field: &str, mount: &Mount) -> Result<(), Error> {
    let bind = mount.bind_options.map(|options| BindOptions { propagation: 0, ..options });
    let options = [
        ("bind", Type::Bind, is_set(bind.as_ref())),
        ("volume", Type::Volume, is_set(mount.volume_options.as_ref())),
        ("tmpfs", Type::Tmpfs, is_set(mount.tmpfs_options.as_ref())),
    ];
    match options.into_iter().find(|(_, kind, is_set)| *is_set && *kind != mount.r#type()) {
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

fn check_bind(field: &str, options: &BindOptions, is_readonly: bool) -> Result<(), Error> {
    if options.propagation != i32::from(options.propagation()) {
        let remedy = "private, shared or slave, or one of them with an r in front, is needed";
        return Err(Error::invalid(format!("{field}.propagation"), options.propagation, remedy));
    }
    if options.readonlyforcerecursive && (options.readonlynonrecursive || !is_readonly) {
        let remedy = "it needs readonly, and excludes readonlynonrecursive";
        return Err(Error::invalid(format!("{field}.readonlyforcerecursive"), true, remedy));
    }
    Ok(())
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

fn check_volume(field: &str, options: &VolumeOptions, source: &str) -> Result<(), Error> {
    let VolumeOptions { labels, driver_config, subpath, .. } = options;
    limits::map(&format!("{field}.labels"), labels)?;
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
    if !subpath.is_empty() && source.is_empty() {
        return Err(Error::invalid(at, subpath, "a volume without a name has no such path: give a source"));
    }
    driver_config.as_ref().map_or(Ok(()), |driver| check_driver(&format!("{field}.driver_config"), driver))
}

/// No error shows the value of an option, which may hold a password. Only a plugin knows its own options.
fn check_driver(field: &str, Driver { name, options }: &Driver) -> Result<(), Error> {
    limits::length(&format!("{field}.name"), name)?;
    if !name.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Error::invalid(format!("{field}.name"), name, "local or the name of a plugin is needed"));
    }
    limits::count(&format!("{field}.options"), options.len())?;
    options.keys().try_for_each(|option| limits::length(&format!("{field}.options"), option))?;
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
