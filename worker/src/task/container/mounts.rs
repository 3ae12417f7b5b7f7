//! Converts the mounts of a container spec that has no defects.

use engine::runtime::{BindOptions, Mount, MountKind, Propagation, Relabel, TmpfsOptions, VolumeOptions};
use proto::model::{self, MountType};

pub(super) fn convert(mount: model::Mount) -> Mount {
    let model::Mount { kind, source, target, read_only, consistency: _, relabel, bind, volume, tmpfs } =
        mount;
    let relabel = match relabel {
        model::Relabel::Default => None,
        model::Relabel::Shared => Some(Relabel::Shared),
        model::Relabel::Private => Some(Relabel::Private),
    };
    let kind = match kind {
        MountType::Bind => self::bind(source, bind.unwrap_or_default(), relabel),
        MountType::Volume => self::volume(source, volume.unwrap_or_default(), relabel),
        MountType::Tmpfs => self::tmpfs(tmpfs.unwrap_or_default()),
    };
    Mount { target: target.into(), read_only, kind }
}

/// Converts a mount of a task that verifies a backup. It has the secrets of production, and so must not reach the
/// programs of its node.
pub(super) fn convert_for_sandbox(mount: model::Mount) -> Mount {
    let mut mount = convert(mount);
    if let MountKind::Bind { options, .. } = &mut mount.kind {
        options.files_only = true;
    }
    mount
}

fn bind(source: String, options: model::BindOptions, relabel: Option<Relabel>) -> MountKind {
    let model::BindOptions {
        propagation,
        non_recursive,
        create_source,
        read_only_non_recursive,
        read_only_force_recursive,
    } = options;
    let propagation = match propagation {
        model::Propagation::Rprivate | model::Propagation::Unknown(_) => Propagation::RPrivate,
        model::Propagation::Private => Propagation::Private,
        model::Propagation::Rshared => Propagation::RShared,
        model::Propagation::Shared => Propagation::Shared,
        model::Propagation::Rslave => Propagation::RSlave,
        model::Propagation::Slave => Propagation::Slave,
    };
    let read_only_recursive =
        (read_only_force_recursive || read_only_non_recursive).then_some(read_only_force_recursive);
    MountKind::Bind {
        source: source.into(),
        propagation,
        recursive: !non_recursive,
        options: BindOptions { create_source, read_only_recursive, relabel, files_only: false },
    }
}

fn volume(source: String, options: model::VolumeOptions, relabel: Option<Relabel>) -> MountKind {
    let model::VolumeOptions { no_copy, labels, driver, subpath } = options;
    let model::Driver { name: driver, options: driver_options } = driver.unwrap_or_default();
    MountKind::Volume {
        name: (!source.is_empty()).then_some(source),
        copy: !no_copy,
        options: VolumeOptions {
            driver,
            driver_options,
            labels: labels.to_map(),
            subpath: subpath.into(),
            relabel,
        },
    }
}

fn tmpfs(model::TmpfsOptions { size_bytes, mode, options }: model::TmpfsOptions) -> MountKind {
    let further = options.split(',').map(str::trim).filter(|option| !option.is_empty());
    MountKind::Tmpfs(TmpfsOptions {
        size_bytes: (size_bytes > 0).then_some(size_bytes),
        mode: (mode > 0).then_some(mode),
        options: further.map(str::to_owned).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_without_a_source_is_anonymous() {
        let volume = model::Mount { kind: MountType::Volume, target: "/x".into(), ..Default::default() };
        assert_eq!(
            convert(volume).kind,
            MountKind::Volume { name: None, copy: true, options: Default::default() }
        );
    }

    #[test]
    fn the_options_of_a_bind_mount_are_passed_on() {
        let options =
            model::BindOptions { create_source: true, read_only_non_recursive: true, ..Default::default() };
        let expected = MountKind::Bind {
            source: "/d".into(),
            propagation: Propagation::RPrivate,
            recursive: true,
            options: BindOptions {
                create_source: true,
                read_only_recursive: Some(false),
                ..Default::default()
            },
        };
        assert_eq!(bind("/d".into(), options, None), expected);
    }

    #[test]
    fn the_options_of_a_volume_are_passed_on() {
        let expected = VolumeOptions {
            driver: "rexray".into(),
            driver_options: [("size".into(), "1".into())].into(),
            labels: [("a".into(), "b".into())].into(),
            subpath: "sub".into(),
            relabel: Some(Relabel::Private),
        };
        let options = model::VolumeOptions {
            no_copy: true,
            labels: expected.labels.clone().into(),
            driver: Some(model::Driver { name: "rexray".into(), options: expected.driver_options.clone() }),
            subpath: "sub".into(),
        };
        let kind = MountKind::Volume { name: Some("v".into()), copy: false, options: expected };
        assert_eq!(volume("v".into(), options, Some(Relabel::Private)), kind);
    }
}
