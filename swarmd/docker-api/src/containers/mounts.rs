//! Reads the five ways to give a container a mount: `Binds`, `Mounts`, `Tmpfs`, `VolumesFrom`, and `Volumes` of its `Config`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use docker_json::answer::container::MountPoint;
use docker_json::read::{self, Object};
use engine::Engine;
use engine::container::Container;
use engine::container::standalone::VolumeMount;
use engine::runtime::{BindOptions, Config, Mount, MountKind, Propagation, Relabel, TmpfsOptions};
use engine::volume::VolumeSpec;

use super::referenced;
use crate::error::Error;
use crate::version::{self, Version};

const PROPAGATIONS: [Propagation; 6] = {
    use Propagation::*;
    [RPrivate, Private, RShared, Shared, RSlave, Slave]
};
/// Options of `-v` that have no effect on Linux.
const WITHOUT_EFFECT: [&str; 3] = ["cached", "delegated", "consistent"];
/// The field with the options of each type of mount.
const OPTIONS: [(&str, &str); 4] = [
    ("BindOptions", "bind"),
    ("VolumeOptions", "volume"),
    ("TmpfsOptions", "tmpfs"),
    ("ImageOptions", "image"),
];
/// Each mount is compared with the others.
const MAX_MOUNTS: usize = 1000;
/// Before this version, a mount may have the options of a volume or a tmpfs without being one.
const CHECKS_ALL_OPTIONS: Version = Version(1, 42);
/// Before this version, the mounts below a read-only bind mount stay writable by default.
const READ_ONLY_IS_RECURSIVE: Version = Version(1, 44);

pub struct Mounts {
    pub volumes: Vec<VolumeMount>,
    pub others: Vec<Mount>,
    /// The volumes from `VolumesFrom` that are anonymous in their container, and so in this one.
    pub inherited_anonymous: Vec<String>,
    /// The sources of bind mounts that become directories if they are missing.
    created: Vec<PathBuf>,
    /// The driver of volumes that name none.
    driver: String,
    daemon: Config,
    api_version: Version,
}

/// `declared` has the targets that get a volume without a name, unless another mount has them.
pub async fn read(
    engine: &Engine,
    json: &Object<'_>,
    declared: &[String],
    api_version: Version,
) -> Result<Mounts, Error> {
    let mut mounts = Mounts::new(engine.runtime_info().config, json.get("VolumeDriver")?);
    mounts.api_version = api_version;
    for bind in json.get::<Vec<String>>("Binds")? {
        mounts.add_bind(&bind).map_err(|reason| json.error("Binds", format!("{bind:?}: {reason}")))?;
    }
    for mount in json.each("Mounts", |json| Ok(json.clone()))? {
        mounts.add_mount(&mount)?;
    }
    for (target, options) in json.get::<BTreeMap<String, String>>("Tmpfs")? {
        let options = options.split(',').filter(|option| !option.is_empty()).map(str::to_owned).collect();
        let kind = MountKind::Tmpfs(TmpfsOptions { options, ..TmpfsOptions::default() });
        mounts.others.push(Mount { target: clean(&target), read_only: false, kind });
    }
    for source in json.get::<Vec<String>>("VolumesFrom")? {
        let (name, access) = source.split_once(':').unwrap_or((&source, "rw"));
        if !["ro", "rw"].contains(&access) {
            return Err(json.error("VolumesFrom", format!("{source:?}: expected container[:ro|rw]")).into());
        }
        let other = referenced(engine, json, "VolumesFrom", name).await?;
        mounts.add_those_of(&other, access == "ro");
    }
    let taken = mounts.targets();
    for target in BTreeSet::from_iter(declared.iter().map(|target| clean(target))).difference(&taken) {
        mounts.add_volume(None, target.clone(), false, true, None);
    }
    if mounts.volumes.len() + mounts.others.len() > MAX_MOUNTS {
        return Err(Error::invalid(format!("a container can have at most {MAX_MOUNTS} mounts")));
    }
    Ok(mounts)
}

impl Mounts {
    pub(super) fn new(daemon: Config, driver: String) -> Self {
        Self {
            volumes: Vec::new(),
            others: Vec::new(),
            inherited_anonymous: Vec::new(),
            created: Vec::new(),
            driver,
            daemon,
            api_version: version::NEWEST,
        }
    }

    fn default_bind_options(&self) -> BindOptions {
        let read_only_recursive = (self.api_version < READ_ONLY_IS_RECURSIVE).then_some(false);
        BindOptions { read_only_recursive, ..BindOptions::default() }
    }

    pub fn create_sources(&self) -> Result<(), Error> {
        self.created.iter().filter(|source| !source.exists()).try_for_each(|source| {
            let failed = |error| {
                Error::invalid(format!("cannot create {}, the source of a mount: {error}", source.display()))
            };
            std::fs::create_dir_all(source).map_err(failed)
        })
    }

    pub(super) fn targets(&self) -> BTreeSet<PathBuf> {
        let of_volumes = self.volumes.iter().map(|mount| &mount.target);
        of_volumes.chain(self.others.iter().map(|mount| &mount.target)).cloned().collect()
    }

    fn add_volume(
        &mut self,
        name: Option<&str>,
        target: PathBuf,
        read_only: bool,
        copy: bool,
        relabel: Option<Relabel>,
    ) {
        let volume = VolumeSpec {
            name: name.map(str::to_owned),
            driver: self.driver.clone(),
            ..VolumeSpec::default()
        };
        self.volumes.push(VolumeMount { volume, target, read_only, copy, subpath: PathBuf::new(), relabel });
    }

    /// Reads `[source:]target[:options]`. A source that is no absolute path is the name of a volume.
    pub(super) fn add_bind(&mut self, text: &str) -> Result<(), String> {
        let (source, target, options) = match Vec::from_iter(text.split(':'))[..] {
            [target] => (None, target, ""),
            [source, target] if !source.is_empty() => (Some(source), target, ""),
            [source, target, options] if !source.is_empty() => (Some(source), target, options),
            _ => return Err("expected [source:]target[:options]".to_owned()),
        };
        if !target.starts_with('/') {
            return Err(format!("the target {target:?} is not an absolute path"));
        }
        let is_bind = source.is_some_and(|source| source.starts_with('/'));
        let (mut read_only, mut copy, mut propagation) = (None, true, None);
        let mut relabel = None;
        for option in options.split(',').filter(|option| !option.is_empty()) {
            match (option, named_propagation(option)) {
                ("ro" | "rw", _) if read_only.is_none() => read_only = Some(option == "ro"),
                ("z", _) => relabel = Some(Relabel::Shared),
                ("Z", _) => relabel = Some(Relabel::Private),
                ("nocopy", _) if !is_bind => copy = false,
                (_, Some(named)) if is_bind && propagation.is_none() => propagation = Some(named),
                _ if WITHOUT_EFFECT.contains(&option) => {}
                _ => {
                    return Err(format!(
                        "invalid mode {option:?}: use ro or rw, z or Z, nocopy for a volume, a propagation for a path"
                    ));
                }
            }
        }
        let (target, read_only) = (clean(target), read_only.unwrap_or_default());
        match source.filter(|_| is_bind).map(clean) {
            Some(source) => {
                self.created.push(source.clone());
                let options = BindOptions { relabel, ..self.default_bind_options() };
                let propagation = self.propagation(&source, propagation, &options)?;
                let kind = MountKind::Bind { source, propagation, recursive: true, options };
                self.others.push(Mount { target, read_only, kind });
            }
            None => self.add_volume(source, target, read_only, copy, relabel),
        }
        Ok(())
    }

    fn add_mount(&mut self, json: &Object<'_>) -> Result<(), read::Error> {
        let (source, target, read_only) =
            (json.get::<String>("Source")?, clean(&json.get::<String>("Target")?), json.get("ReadOnly")?);
        let kind = json.get::<String>("Type")?.to_ascii_lowercase();
        for (name, of_kind) in OPTIONS {
            let is_checked = of_kind == "bind" || self.api_version >= CHECKS_ALL_OPTIONS;
            if is_checked && kind != of_kind && json.object(name)?.is_present() {
                return Err(json.error(name, format!("only a mount of the type {of_kind} has them")));
            }
        }
        let relabel = relabel(json)?;
        let kind = match kind.as_str() {
            "bind" => self.bind(&json.object("BindOptions")?, clean(&source), relabel)?,
            "tmpfs" if relabel.is_some() => return Err(json.error("Relabel", "a tmpfs is always private")),
            "tmpfs" if source.is_empty() => tmpfs(&json.object("TmpfsOptions")?)?,
            "tmpfs" => return Err(json.error("Source", "a tmpfs has none")),
            "volume" => {
                let options = json.object("VolumeOptions")?;
                let driver = options.object("DriverConfig")?;
                let (name, labels) = (Some(source).filter(|name| !name.is_empty()), options.get("Labels")?);
                let volume =
                    VolumeSpec { name, labels, driver: driver.get("Name")?, options: driver.get("Options")? };
                self.volumes.push(VolumeMount {
                    volume,
                    target,
                    read_only,
                    copy: !options.get::<bool>("NoCopy")?,
                    subpath: options.get::<String>("Subpath")?.into(),
                    relabel,
                });
                return Ok(());
            }
            other => return Err(json.error("Type", format!("{other:?} is not one of bind, volume, tmpfs"))),
        };
        self.others.push(Mount { target, read_only, kind });
        Ok(())
    }

    fn bind(
        &mut self,
        json: &Object<'_>,
        source: PathBuf,
        relabel: Option<Relabel>,
    ) -> Result<MountKind, read::Error> {
        let read_only_recursive =
            match (json.get("ReadOnlyForceRecursive")?, json.get("ReadOnlyNonRecursive")?) {
                (true, true) => {
                    return Err(json.error("ReadOnlyNonRecursive", "it excludes ReadOnlyForceRecursive"));
                }
                (false, false) => self.default_bind_options().read_only_recursive,
                (is_forced, _) => Some(is_forced),
            };
        let options = BindOptions { read_only_recursive, relabel, ..BindOptions::default() };
        let chosen = match json.get::<String>("Propagation")?.as_str() {
            "" => None,
            name => Some(
                named_propagation(name)
                    .ok_or_else(|| json.error("Propagation", format!("{name:?} is unknown")))?,
            ),
        };
        let propagation = self
            .propagation(&source, chosen, &options)
            .map_err(|reason| json.error("Propagation", reason))?;

        self.created
            .extend((json.get::<bool>("CreateMountpoint")? && source.is_absolute()).then(|| source.clone()));
        Ok(MountKind::Bind { source, propagation, recursive: !json.get::<bool>("NonRecursive")?, options })
    }

    fn propagation(
        &self,
        source: &Path,
        chosen: Option<Propagation>,
        options: &BindOptions,
    ) -> Result<Propagation, String> {
        let default = self.daemon.default_propagation(source, options);
        let Some(chosen) = chosen else { return Ok(default) };

        let follows_node = matches!(chosen, Propagation::RSlave | Propagation::RShared);
        if default == Propagation::RSlave && !follows_node {
            let root = self.daemon.data_root.display();
            return Err(format!(
                "must use either propagation mode \"rslave\" or \"rshared\", since the source overlaps the data root {root}"
            ));
        }
        Ok(chosen)
    }

    fn add_those_of(&mut self, other: &Container, read_only: bool) {
        let taken = self.targets();
        for mount in other.spec.config.mounts.iter().filter(|mount| !taken.contains(&mount.target)) {
            let read_only = read_only || mount.read_only;
            match &mount.kind {
                // A plugin's volume that was made for one task alone.
                MountKind::Volume { name: None, .. } => {}
                MountKind::Volume { name: Some(name), options, .. } => {
                    if other.spec.anonymous_volumes.contains(name) {
                        self.inherited_anonymous.push(name.clone());
                    }
                    self.volumes.push(VolumeMount {
                        volume: VolumeSpec { name: Some(name.clone()), ..VolumeSpec::default() },
                        target: mount.target.clone(),
                        read_only,
                        copy: false,
                        subpath: options.subpath.clone(),
                        relabel: options.relabel,
                    });
                }
                MountKind::Bind { .. } => self.others.push(Mount { read_only, ..mount.clone() }),
                MountKind::Tmpfs(_) => {}
            }
        }
    }
}

fn tmpfs(json: &Object<'_>) -> Result<MountKind, read::Error> {
    Ok(MountKind::Tmpfs(TmpfsOptions {
        size_bytes: json.optional("SizeBytes")?.filter(|bytes| *bytes > 0),
        mode: json.optional("Mode")?.filter(|mode| *mode > 0),
        options: json.get::<Vec<Vec<String>>>("Options")?.iter().map(|option| option.join("=")).collect(),
    }))
}

/// Docker lacks this field, and has the options only in `Binds`.
fn relabel(json: &Object<'_>) -> Result<Option<Relabel>, read::Error> {
    match json.get::<String>("Relabel")?.to_ascii_lowercase().as_str() {
        "" => Ok(None),
        "shared" => Ok(Some(Relabel::Shared)),
        "private" => Ok(Some(Relabel::Private)),
        other => Err(json.error("Relabel", format!("{other:?} is not one of shared, private"))),
    }
}

fn named_propagation(name: &str) -> Option<Propagation> {
    PROPAGATIONS.into_iter().find(|known| known.as_str().eq_ignore_ascii_case(name))
}

/// Removes repeated slashes and one at the end.
fn clean(path: &str) -> PathBuf {
    Path::new(path).components().collect()
}

/// The `Mounts` of a container, as `inspect` and the list show them.
pub fn describe(engine: &Engine, container: &Container) -> Vec<MountPoint> {
    // Docker shows these only in `HostConfig`.
    let of_tmpfs_field = container.spec.description["HostConfig"]["Tmpfs"].as_object();
    let hidden = Vec::from_iter(of_tmpfs_field.into_iter().flatten().map(|(target, _)| clean(target)));

    let mounts = container.spec.config.mounts.iter().filter(|mount| !hidden.contains(&mount.target));
    mounts.map(|mount| mount_point(engine, mount)).collect()
}

fn mount_point(engine: &Engine, mount: &Mount) -> MountPoint {
    let relabel = mount.relabel().map(|relabel| match relabel {
        Relabel::Shared => "z",
        Relabel::Private => "Z",
    });
    let modes = Vec::from_iter(mount.read_only.then_some("ro").into_iter().chain(relabel));

    let mut shown = MountPoint {
        destination: mount.target.to_string_lossy().into(),
        mode: modes.join(","),
        is_writable: !mount.read_only,
        ..MountPoint::default()
    };
    match &mount.kind {
        MountKind::Bind { source, propagation, .. } => {
            shown.kind = "bind".into();
            shown.source = source.to_string_lossy().into();
            shown.propagation = propagation.as_str().into();
        }
        MountKind::Volume { name, options, .. } => {
            shown.kind = "volume".into();
            shown.name = name.clone().unwrap_or_default();
            shown.driver.clone_from(&options.driver);
            if options.driver.is_empty() {
                let source = name.as_ref().map(|name| engine.volumes.mountpoint(name)).unwrap_or_default();
                shown.source = source.to_string_lossy().into();
                shown.driver = "local".into();
            }
        }
        MountKind::Tmpfs(_) => shown.kind = "tmpfs".into(),
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bind(text: &str) -> Result<Mounts, String> {
        let mut mounts = Mounts::new(Config::new("/var/data", "/exec", "logger"), String::new());
        mounts.add_bind(text).map(|()| mounts)
    }

    #[test]
    fn the_source_decides_between_a_path_and_a_volume() {
        let kind = MountKind::Bind {
            source: "/srv/a".into(),
            propagation: Propagation::RSlave,
            recursive: true,
            options: BindOptions { relabel: Some(Relabel::Private), ..BindOptions::default() },
        };
        assert_eq!(
            bind("/srv//a/:/b/:rslave,Z,ro").unwrap().others,
            [Mount { target: "/b".into(), read_only: true, kind }]
        );
        let named = &bind("db:/b:nocopy").unwrap().volumes[0];
        assert_eq!((named.volume.name.as_deref(), named.copy, named.read_only), (Some("db"), false, false));
        assert_eq!(bind("/b").unwrap().volumes[0].volume.name, None);
        for text in ["", "b", ":/b", "/a:ro", "/a:/b:ro,rw", "/a:/b:nocopy", "db:/b:shared", "/a:/b:ro:z"] {
            assert!(bind(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_source_that_overlaps_the_data_root_is_never_private() {
        let propagation = |text| match bind(text)?.others[0].kind {
            MountKind::Bind { propagation, .. } => Ok::<_, String>(propagation.as_str()),
            _ => unreachable!(),
        };

        assert_eq!(propagation("/:/host:ro").unwrap(), "rslave");
        assert_eq!(propagation("/var/data/volumes:/v:rshared").unwrap(), "rshared");
        assert_eq!(propagation("/srv:/srv").unwrap(), "rprivate");
        for text in ["/:/host:rprivate", "/var:/v:private", "/var/data:/v:slave"] {
            assert!(propagation(text).unwrap_err().contains("data root /var/data"), "{text}");
        }
    }
}
