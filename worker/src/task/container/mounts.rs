//! Converts the mounts of a container spec.

use std::path::{Path, PathBuf};

use engine::runtime::{BindOptions, Mount, MountKind, Propagation, TmpfsOptions, VolumeOptions};
use proto::wire;
use wire::mount::Type;
use wire::mount::bind_options::Propagation as WirePropagation;

use super::Error;

pub(super) fn read(mounts: &[wire::Mount]) -> Result<Vec<Mount>, Error> {
    mounts.iter().enumerate().map(|(i, mount)| read_one(&format!("mounts[{i}]"), mount)).collect()
}

fn read_one(field: &str, mount: &wire::Mount) -> Result<Mount, Error> {
    let target = absolute(&format!("{field}.target"), &mount.target)?;
    let source = &mount.source;
    let kind = match Type::try_from(mount.r#type) {
        Ok(Type::Bind) => bind(field, source, mount.bind_options.as_ref())?,
        Ok(Type::Volume) => volume(source, mount.volume_options.as_ref()),
        Ok(Type::Tmpfs) => tmpfs(field, mount.tmpfs_options.as_ref())?,
        Ok(Type::Npipe | Type::Cluster) => {
            return Err(Error::Unsupported(format!("{field}.type npipe or cluster")));
        }
        Err(_) => {
            return Err(Error::invalid(format!("{field}.type"), mount.r#type, "bind, volume or tmpfs"));
        }
    };
    Ok(Mount { target, read_only: mount.readonly, kind })
}

fn absolute(field: &str, path: &str) -> Result<PathBuf, Error> {
    let path = Path::new(path);
    match path.is_absolute() {
        true => Ok(path.to_owned()),
        false => Err(Error::invalid(field, path.display(), "an absolute path")),
    }
}

fn bind(field: &str, source: &str, options: Option<&wire::mount::BindOptions>) -> Result<MountKind, Error> {
    let source = absolute(&format!("{field}.source"), source)?;
    let options = options.copied().unwrap_or_default();
    let propagation = WirePropagation::try_from(options.propagation).map_err(|_| {
        let field = format!("{field}.bind_options.propagation");
        Error::invalid(field, options.propagation, "rprivate, private, rshared, shared, rslave or slave")
    })?;
    let read_only_recursive = match (options.readonlyforcerecursive, options.readonlynonrecursive) {
        (false, false) => None,
        (true, true) => {
            let field = format!("{field}.bind_options.readonlyforcerecursive");
            return Err(Error::invalid(field, true, "false beside readonlynonrecursive"));
        }
        (is_forced, _) => Some(is_forced),
    };
    Ok(MountKind::Bind {
        source,
        propagation: convert_propagation(propagation),
        recursive: !options.nonrecursive,
        options: BindOptions { create_source: options.createmountpoint, read_only_recursive },
    })
}

fn convert_propagation(propagation: WirePropagation) -> Propagation {
    match propagation {
        WirePropagation::Rprivate => Propagation::RPrivate,
        WirePropagation::Private => Propagation::Private,
        WirePropagation::Rshared => Propagation::RShared,
        WirePropagation::Shared => Propagation::Shared,
        WirePropagation::Rslave => Propagation::RSlave,
        WirePropagation::Slave => Propagation::Slave,
    }
}

fn volume(source: &str, options: Option<&wire::mount::VolumeOptions>) -> MountKind {
    let wire::mount::VolumeOptions { nocopy, labels, driver_config, subpath } =
        options.cloned().unwrap_or_default();
    let wire::Driver { name: driver, options: driver_options } = driver_config.unwrap_or_default();
    MountKind::Volume {
        name: (!source.is_empty()).then(|| source.to_owned()),
        copy: !nocopy,
        options: VolumeOptions { driver, driver_options, labels, subpath: subpath.into() },
    }
}

fn tmpfs(field: &str, options: Option<&wire::mount::TmpfsOptions>) -> Result<MountKind, Error> {
    let options = options.cloned().unwrap_or_default();
    let size = u64::try_from(options.size_bytes).map_err(|_| {
        Error::invalid(format!("{field}.tmpfs_options.size_bytes"), options.size_bytes, "0 or more")
    })?;
    let further = options.options.split(',').map(str::trim).filter(|option| !option.is_empty());
    Ok(MountKind::Tmpfs(TmpfsOptions {
        size_bytes: (size > 0).then_some(size),
        mode: (options.mode > 0).then_some(options.mode),
        options: further.map(str::to_owned).collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(mount: wire::Mount) -> Result<Mount, Error> {
        Ok(read(&[mount])?.remove(0))
    }

    #[test]
    fn bind_mounts_and_volumes_are_converted() {
        let bind = wire::Mount { source: "/d/2".into(), target: "/x".into(), ..Default::default() };
        let MountKind::Bind { source, recursive: true, .. } = converted(bind).unwrap().kind else { panic!() };
        assert_eq!(source, Path::new("/d/2"));
        let volume = wire::Mount { r#type: Type::Volume.into(), target: "/x".into(), ..Default::default() };
        assert_eq!(
            converted(volume).unwrap().kind,
            MountKind::Volume { name: None, copy: true, options: Default::default() }
        );
    }

    #[test]
    fn options_are_passed_on() {
        let bind_options = Some(wire::mount::BindOptions {
            createmountpoint: true,
            readonlynonrecursive: true,
            ..Default::default()
        });
        let mount = wire::Mount { source: "/d".into(), target: "/x".into(), ..Default::default() };
        let bind = converted(wire::Mount { bind_options, ..mount.clone() }).unwrap();
        let MountKind::Bind { options, .. } = bind.kind else { panic!() };
        assert_eq!(options, BindOptions { create_source: true, read_only_recursive: Some(false) });

        let expected = VolumeOptions {
            driver: "rexray".into(),
            driver_options: [("size".into(), "1".into())].into(),
            labels: [("a".into(), "b".into())].into(),
            subpath: "sub".into(),
        };
        let volume_options = Some(wire::mount::VolumeOptions {
            nocopy: true,
            labels: expected.labels.clone(),
            driver_config: Some(wire::Driver {
                name: "rexray".into(),
                options: expected.driver_options.clone(),
            }),
            subpath: "sub".into(),
        });
        let volume = wire::Mount { r#type: Type::Volume.into(), source: "v".into(), volume_options, ..mount };
        let kind = MountKind::Volume { name: Some("v".into()), copy: false, options: expected };
        assert_eq!(converted(volume).unwrap().kind, kind);
    }

    #[test]
    fn errors_name_the_field() {
        let relative = wire::Mount { source: "d".into(), target: "/x".into(), ..Default::default() };
        assert!(converted(relative).unwrap_err().to_string().starts_with("mounts[0].source"));
        let no_target = wire::Mount { source: "/d".into(), ..Default::default() };
        assert!(converted(no_target).unwrap_err().to_string().starts_with("mounts[0].target"));
        let foreign = wire::Mount { r#type: 9, target: "/x".into(), ..Default::default() };
        assert!(converted(foreign).unwrap_err().to_string().starts_with("mounts[0].type"));
    }
}
