//! Writes a mount, and declares its volume.

use proto::model::{BindOptions, Mount, MountType, Relabel, STACK_LABEL, TmpfsOptions, VolumeOptions};
use serde_json::{Value, json};

use crate::declarations::Declarations;
use crate::values::{bytes, filled, if_set, own_labels, word};

pub fn write(mount: &Mount, declarations: &mut Declarations<'_>) -> Value {
    let Mount { kind, source, target, read_only, consistency, relabel, bind, volume, tmpfs } = mount;
    let VolumeOptions { no_copy, labels, driver, subpath } = volume.clone().unwrap_or_default();
    let is_named_volume = *kind == MountType::Volume && !source.is_empty();

    // Only the mounts of the stack's own volumes have its label.
    if is_named_volume && (labels.contains_key(STACK_LABEL) || driver.is_some()) {
        let driver = driver.unwrap_or_default();
        *declarations.entry("volumes", source) =
            filled(json!({ "name": source, "driver": driver.name, "driver_opts": driver.options }));
    }

    filled(json!({
        "type": word(kind),
        "source": if is_named_volume { declarations.key("volumes", source) } else { source.clone() },
        "target": target,
        "read_only": if_set(read_only),
        "consistency": if_set(consistency).map(word),
        "bind": bind_options(bind.as_ref().unwrap_or(&BindOptions::default()), *relabel),
        "tmpfs": tmpfs.as_ref().map(tmpfs_options),
        "volume": filled(json!({ "nocopy": if_set(&no_copy), "subpath": subpath, "labels": own_labels(&labels) })),
    }))
}

fn bind_options(options: &BindOptions, relabel: Relabel) -> Value {
    let BindOptions {
        propagation,
        non_recursive,
        create_source,
        read_only_non_recursive,
        read_only_force_recursive,
    } = options;
    let recursions = [
        (non_recursive, "disabled"),
        (read_only_non_recursive, "writable"),
        (read_only_force_recursive, "readonly"),
    ];
    let selinux = match relabel {
        Relabel::Default => "",
        Relabel::Shared => "z",
        Relabel::Private => "Z",
    };

    filled(json!({
        "propagation": if_set(propagation).map(word),
        "create_host_path": if_set(create_source),
        "recursive": recursions.into_iter().find_map(|(is_set, word)| is_set.then_some(word)),
        "selinux": selinux,
    }))
}

fn tmpfs_options(TmpfsOptions { size_bytes, mode, options }: &TmpfsOptions) -> Value {
    filled(json!({ "size": if_set(size_bytes).map(bytes), "mode": if_set(mode), "x-options": options }))
}
