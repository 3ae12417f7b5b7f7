//! Translates the mounts of a service. Those of the project's own files are left to `project_files`.

use compose::Node;
use proto::decisions::Decision;
use proto::model::{
    BindOptions, ContainerSpec, Driver, Mount, MountType, Propagation, Relabel, TmpfsOptions, VolumeOptions,
};

use super::project_files::{ProjectFiles, is_of_project};
use super::volumes_from::{self, Declared};
use super::{Context, Result, Service, amount, choice, extension, is_set};

const SHARED_MEMORY: &str = "/dev/shm";
const PROPAGATIONS: [(&str, Propagation); 6] = [
    ("rprivate", Propagation::Rprivate),
    ("private", Propagation::Private),
    ("rshared", Propagation::Rshared),
    ("shared", Propagation::Shared),
    ("rslave", Propagation::Rslave),
    ("slave", Propagation::Slave),
];

pub(super) fn add<'a>(
    context: &mut Context<'a>,
    service: &Service<'a>,
    files: &ProjectFiles,
    container: &mut ContainerSpec,
) -> Result<()> {
    let kinds = [("volume", MountType::Volume), ("bind", MountType::Bind), ("tmpfs", MountType::Tmpfs)];
    let mounts = volumes_from::mounts(context, service)?;
    let targets = Vec::from_iter(mounts.keys().copied());
    for (target, Declared { node, read_only, shared_name }) in mounts {
        let kind = choice(node, "type", &kinds)?.unwrap_or_default();
        let source = node.text_of("source").unwrap_or_default().into();
        let mut mount = Mount { kind, source, target: target.into(), read_only, ..Mount::default() };
        mount.relabel = relabel(node);
        match kind {
            MountType::Volume => volume(context, node, &mut mount)?,
            MountType::Bind => mount.bind = node.get("bind").map(bind_options).transpose()?,
            MountType::Tmpfs => mount.tmpfs = node.get("tmpfs").map(tmpfs_options).transpose()?,
        }
        if let Some(name) = shared_name {
            mount.source = name.to_string();
            mount.volume.get_or_insert_default().labels.extend(context.labels(None));
        }

        let position = container.mounts.len();
        if kind == MountType::Bind && is_of_project(context, node) {
            files.mount(context, mount, &targets, container);
        } else {
            if kind == MountType::Bind {
                let decision = Decision {
                    one: "is a path on the node",
                    many: "are paths on the node",
                    alternative: "a relative path travels with the stack",
                };
                context.decisions.add(&mount.source, decision);
            }
            container.mounts.push(mount);
        }

        // As in Compose, only the long form without `bind` needs the path to exist.
        let added = &container.mounts[position];
        if added.kind == MountType::Bind
            && node.get("bind").is_some_and(|it| it.bool_of("create_host_path") != Some(false))
        {
            context.creatable_paths.insert(added.source.clone());
        }
    }
    for entry in service.node.filled_items("tmpfs") {
        container.mounts.push(short_tmpfs(entry)?);
    }
    container.mounts.extend(shared_memory(context, service.node, &container.mounts)?);
    Ok(())
}

/// Returns the tmpfs for `shm_size`, unless another mount has the same target.
fn shared_memory(context: &mut Context<'_>, service: &Node, others: &[Mount]) -> Result<Option<Mount>> {
    let size_bytes = amount(service, "shm_size")?.filter(|bytes| *bytes > 0);
    let Some((place, size_bytes)) = service.get("shm_size").zip(size_bytes) else { return Ok(None) };
    if others.iter().any(|mount| mount.target == SHARED_MEMORY) {
        (context.warn)(place.says(format!("it has no effect: the service mounts its own {SHARED_MEMORY}")));
        return Ok(None);
    }
    Ok(Some(tmpfs(SHARED_MEMORY, TmpfsOptions { size_bytes, ..TmpfsOptions::default() })))
}

fn volume(context: &Context<'_>, node: &Node, mount: &mut Mount) -> Result<()> {
    let mut options = node.get("volume").map_or_else(VolumeOptions::default, |options| VolumeOptions {
        no_copy: is_set(options, "nocopy"),
        labels: options.pairs_of("labels").into(),
        driver: None,
        subpath: options.text_of("subpath").unwrap_or_default().into(),
    });
    if let Some(key) = node.text_of("source") {
        let (name, volume) = context.object("volumes", key);
        mount.source = name;
        if let Some(volume) = volume {
            options.labels.extend(extension::of_volume(context.root(), volume)?.labels);
        }
        if let Some(volume) = volume.filter(|volume| !is_set(volume, "external")) {
            let name = volume.text_of("driver").unwrap_or_default().into();
            let driver = Driver { name, options: volume.pairs_of("driver_opts") };
            options.driver = Some(driver).filter(|driver| *driver != Driver::default());
            options.labels.extend(context.labels(None));
        }
    }
    mount.volume = Some(options);
    Ok(())
}

/// The short form puts the option below `bind` for a volume too.
fn relabel(mount: &Node) -> Relabel {
    match mount.get("bind").and_then(|options| options.text_of("selinux")) {
        Some("z") => Relabel::Shared,
        Some("Z") => Relabel::Private,
        _ => Relabel::Default,
    }
}

fn bind_options(options: &Node) -> Result<BindOptions> {
    let recursive = options.text_of("recursive");
    Ok(BindOptions {
        propagation: choice(options, "propagation", &PROPAGATIONS)?.unwrap_or_default(),
        non_recursive: recursive == Some("disabled"),
        create_source: is_set(options, "create_host_path"),
        read_only_non_recursive: recursive == Some("writable"),
        read_only_force_recursive: recursive == Some("readonly"),
    })
}

fn tmpfs_options(options: &Node) -> Result<TmpfsOptions> {
    let mode = amount(options, "mode")?.map_or(0, |mode| mode.try_into().unwrap_or(u32::MAX));
    Ok(TmpfsOptions { size_bytes: amount(options, "size")?.unwrap_or(0), mode, options: String::new() })
}

/// `TARGET[:OPTION,…]`
fn short_tmpfs(entry: &Node) -> Result<Mount> {
    let text = entry.text().unwrap_or_default();
    let (target, list) = text.split_once(':').unwrap_or((text, ""));
    let (mut options, mut others, mut read_only) = (TmpfsOptions::default(), Vec::new(), false);
    for option in list.split_terminator(',') {
        match option.split_once('=').unwrap_or((option, "")) {
            ("size", size) => {
                options.size_bytes = proto::units::parse_bytes(size).map_err(|error| entry.says(error))?;
            }
            ("mode", mode) => {
                let invalid = |_| entry.says(format!("expected a mode such as 1777, found {mode:?}"));
                options.mode = u32::from_str_radix(mode, 8).map_err(invalid)?;
            }
            ("ro" | "rw", _) => read_only = option == "ro",
            _ => others.push(option),
        }
    }
    Ok(Mount { read_only, ..tmpfs(target, TmpfsOptions { options: others.join(","), ..options }) })
}

fn tmpfs(target: &str, options: TmpfsOptions) -> Mount {
    Mount { kind: MountType::Tmpfs, target: target.into(), tmpfs: Some(options), ..Mount::default() }
}
