//! Reads swarmd's own settings from the `x-swarmd` sections of a project, and from the labels that mean the
//! same. See `docs/reference/x-swarmd.md`.
//!
//! Invariant: each key of a section takes effect or is refused.

#[cfg(test)]
mod reference;
mod route;
mod section;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use compose::SECTION;
use compose::{Diagnostic, Extension, Node, Project};
use ipnet::IpNet;
use proto::model::{
    AFFINITY_LABEL, BackupScheduleSpec, ImageUpdates, MULTICAST, POLICY_OPTION, Route, StorageSpec,
    VolumeSettings, parse_address_or_subnet,
};
use settings::service::{Draft, SETTINGS};
use settings::{SWITCH, ServiceSettings, Setting, Words, backup, positive_duration, volume};

use self::section::Section;
use super::{Result, is_set, names};

/// The JSON schema of the sections, for editors.
pub const SCHEMA: &str = include_str!("../../../dist/x-swarmd.schema.json");

/// The paths of the mappings that may have a section.
const PARENTS: [&str; 5] = ["", "services", "services.ports", "networks", "volumes"];

/// Labels, or the options of a driver.
type Pairs = BTreeMap<String, String>;

const OF_PORT: &[Setting<Vec<IpNet>>] = &[Setting::list("allow", |clients, text| {
    let client = parse_address_or_subnet(text);
    clients.push(client.ok_or_else(|| format!("expected an IP address or a subnet, found {text:?}"))?);
    Ok(())
})];

const OF_NETWORK: &[Setting<Pairs>] = &[
    Setting::single(POLICY_OPTION, |options, text| {
        let words = Words(&[("allow", "allow"), ("audit", "audit"), ("deny", "deny")]);
        match words.parse(text)? {
            "" => Err("it is empty: set allow, audit or deny".into()),
            policy => insert(options, POLICY_OPTION, policy),
        }
    }),
    Setting::single(MULTICAST, |options, text| {
        insert(options, MULTICAST, &SWITCH.print(SWITCH.parse(text)?))
    }),
];

const OF_VOLUME: &[Setting<Pairs>] = &[Setting::single("affinity", |labels, text| {
    let words = Words(&[("required", "required"), ("preferred", "preferred"), ("none", "none")]);
    insert(labels, AFFINITY_LABEL, words.parse(text)?)
})];

/// The settings that a service has besides [`SETTINGS`]. They are stored as labels.
const OF_SERVICE: &[Setting<Pairs>] = &[Setting::single("affinity", |labels, text| {
    let words = Words(&[("required", "required"), ("none", "none")]);
    insert(labels, AFFINITY_LABEL, words.parse(text)?)
})];

const OF_STACK: &[Setting<StackSection>] = &[
    Setting::single("checkpoint", |section, text| {
        section.storage.takes_checkpoints = SWITCH.parse(text)?;
        Ok(())
    }),
    Setting::single("checkpoint-keep", |section, text| {
        section.storage.checkpoint_keep = Some(positive_duration(text)?);
        Ok(())
    }),
    Setting::single("one-node", |section, text| {
        section.one_node = (!text.is_empty()).then(|| SWITCH.parse(text)).transpose()?;
        Ok(())
    }),
];

const OF_IMAGES: &[Setting<ImageSection>] = &[
    Setting::single("image-updates", |section, text| {
        let words = Words(&[("notify", "notify"), ("auto", "auto"), ("off", "off")]);
        section.mode = words.parse(text)?;
        Ok(())
    }),
    Setting::single("image-check-every", |section, text| {
        section.interval = Some(positive_duration(text)?);
        Ok(())
    }),
    Setting::single("image-update-delay", |section, text| {
        section.delay =
            Some(proto::units::parse_duration(text).ok_or("expected a duration, such as 24h or 0s")?);
        Ok(())
    }),
];

#[derive(Default)]
pub(super) struct StackSection {
    pub storage: StorageSpec,
    pub one_node: Option<bool>,
    pub image_updates: Option<ImageUpdates>,
}

#[derive(Default)]
struct ImageSection {
    mode: &'static str,
    interval: Option<Duration>,
    delay: Option<Duration>,
}

impl ImageSection {
    fn finish(self) -> std::result::Result<Option<ImageUpdates>, &'static str> {
        let interval = self.interval.unwrap_or(ImageUpdates::DEFAULT_INTERVAL);
        match (self.mode, self.delay) {
            ("auto", delay) => {
                Ok(Some(ImageUpdates { interval, delay: delay.or(Some(ImageUpdates::DEFAULT_DELAY)) }))
            }
            (_, Some(_)) => Err("image-update-delay: it needs \"image-updates: auto\""),
            ("notify", None) => Ok(Some(ImageUpdates { interval, delay: None })),
            _ if self.interval.is_some() => {
                Err("image-check-every: it needs \"image-updates\" to be notify or auto")
            }
            _ => Ok(None),
        }
    }
}

pub(super) struct VolumeSection {
    /// The volume's `labels`, with those that the section sets.
    pub labels: Pairs,
    pub settings: VolumeSettings,
    pub backup: Option<BackupScheduleSpec>,
}

/// Checks the settings without translating the project, and keeps the secrets and configs that only routes use in it.
pub fn check_settings(project: &mut Project, warn: &mut dyn FnMut(Diagnostic)) -> Result<()> {
    check_places(project, warn)?;
    let root = project.root();

    let mut route_data = BTreeSet::new();
    for (_, service) in root.entries("services") {
        let (settings, _) = of_service(service)?;
        let named = settings.spec.routes.iter().flat_map(Route::data_names);
        route_data.extend(named.map(|(kind, key)| (kind, key.to_owned())));
        service.items("ports").iter().try_for_each(|port| allowed_clients(port).map(drop))?;
    }
    root.entries("networks").try_for_each(|(_, network)| network_options(network).map(drop))?;
    root.entries("volumes").try_for_each(|(_, volume)| of_volume(root, volume).map(drop))?;
    of_stack(root)?;

    route_data.iter().for_each(|(kind, key)| project.keep(names::data_section(*kind), key));
    Ok(())
}

/// Refuses the sections that nothing would read. A similar name may be another tool's, so it gets a warning.
pub(super) fn check_places(project: &Project, warn: &mut dyn FnMut(Diagnostic)) -> Result<()> {
    for Extension { parent, name, node } in compose::extensions(project) {
        if name == SECTION && !PARENTS.contains(&parent.as_str()) {
            return Err(node.says(
                "it has no effect here: put it at the top, or under a service, port, network or volume",
            ));
        }

        if name != SECTION && name.eq_ignore_ascii_case(SECTION) {
            return Err(node.says(format!("write {SECTION:?} in lower case")));
        }

        if name != SECTION
            && !parent.is_empty()
            && let Some(hint) = near_miss(&parent, name)
        {
            warn(node.says(format!("it has no effect{hint}")));
        }
    }

    for (_, network) in project.root().entries("networks") {
        let is_overlay = matches!(network.text_of("driver"), None | Some("bridge" | "overlay"));
        if let Some(section) = network.get(SECTION)
            && (is_set(network, "external") || !is_overlay)
        {
            return Err(section.says("only an overlay network that the stack creates has these settings"));
        }
    }
    Ok(())
}

/// Returns a hint if the extension `name` looks like the section, or like a key of the section of `parent`.
fn near_miss(parent: &str, name: &str) -> Option<String> {
    fn has<T>(table: &[Setting<T>], key: &str) -> bool {
        table.iter().any(|setting| setting.name == key)
    }

    let suggestion = compose::suggestion(name, [SECTION]);
    if !suggestion.is_empty() {
        return Some(suggestion);
    }

    let name = name.to_ascii_lowercase().replace('_', "-");
    let key = name.strip_prefix("x-")?;
    let is_setting = match parent {
        "services" | "services.deploy" => has(&SETTINGS, key) || has(OF_SERVICE, key),
        "services.ports" => has(OF_PORT, key),
        "networks" => has(OF_NETWORK, key),
        "volumes" => has(OF_VOLUME, key) || has(volume::SETTINGS, key) || has(backup::SETTINGS, key),
        _ => false,
    };
    (is_setting || name.starts_with(SECTION))
        .then(|| format!(": swarmd's settings are keys under {SECTION:?}"))
}

/// Returns the settings of a service with the project's names in them, and its remaining labels.
pub(super) fn of_service(service: &Node) -> Result<(ServiceSettings, Pairs)> {
    route::check_labels(service)?;

    let mut labels = service.get("deploy").map(|deploy| deploy.pairs_of("labels")).unwrap_or_default();
    let mut section = Section::of(service)?;
    let mut draft = Draft::default();

    for setting in SETTINGS.iter() {
        let key = setting.label();
        let Some(label) = service.at(&["deploy", "labels", &key]) else { continue };
        if let Some(twin) = service.at(&[SECTION, setting.name]) {
            return Err(twin.says(set_twice(&key)));
        }
        let text = labels.remove(&key).unwrap_or_default();
        setting.read(&mut draft, &text).map_err(|error| label.says(error.reason))?;
    }

    section.read(&SETTINGS, &mut draft)?;
    section.read(OF_SERVICE, &mut labels)?;
    section.finish()?;

    let settings = draft.finish().map_err(|error| match service.get(SECTION) {
        Some(section) => section.says(format!("{}: {}", error.name, error.reason)),
        None => service.says(format!("the label {}: {}", error.label(), error.reason)),
    })?;
    Ok((settings, labels))
}

pub(super) fn allowed_clients(port: &Node) -> Result<Vec<IpNet>> {
    section::read_whole(port, OF_PORT, Vec::new())
}

/// Returns `driver_opts`, with the options that the section sets.
pub(super) fn network_options(network: &Node) -> Result<Pairs> {
    section::read_whole(network, OF_NETWORK, network.pairs_of("driver_opts"))
}

pub(super) fn of_volume(root: &Node, volume: &Node) -> Result<VolumeSection> {
    let mut labels = volume.pairs_of("labels");
    let mut settings = volume::Draft::default();
    let mut backup = backup::Draft::default();

    let mut section = Section::of(volume)?;
    section.read(OF_VOLUME, &mut labels)?;
    section.read(volume::SETTINGS, &mut settings)?;
    section.read(backup::SETTINGS, &mut backup)?;
    section.finish()?;

    for hook in settings.hooks_mut() {
        hook.service = names::service(root.text_of("name").unwrap_or_default(), &hook.service);
    }
    Ok(VolumeSection {
        labels,
        settings: settings.finish(VolumeSettings::default()).map_err(|error| in_section(volume, &error))?,
        backup: backup.finish().map_err(|error| in_section(volume, &error))?,
    })
}

/// Returns the settings of the whole stack, without its volumes' settings.
pub(super) fn of_stack(root: &Node) -> Result<StackSection> {
    let mut stack = StackSection::default();
    let mut images = ImageSection::default();
    let mut standby = volume::Draft::default();
    let mut backup = backup::Draft::default();

    let mut section = Section::of(root)?;
    section.read(OF_STACK, &mut stack)?;
    section.read(OF_IMAGES, &mut images)?;
    section.read(volume::STANDBY_SETTINGS, &mut standby)?;
    section.read(backup::SETTINGS, &mut backup)?;
    section.finish()?;

    stack.image_updates = images.finish().map_err(|reason| root.get(SECTION).unwrap_or(root).says(reason))?;
    stack.storage.stack_standby =
        standby.finish(VolumeSettings::default()).map_err(|error| in_section(root, &error))?.standby;
    stack.storage.stack_backup = backup.finish().map_err(|error| in_section(root, &error))?;
    Ok(stack)
}

fn in_section(parent: &Node, error: &settings::Error) -> Diagnostic {
    parent.get(SECTION).unwrap_or(parent).says(format!("{}: {}", error.name, error.reason))
}

/// An empty value stands for the default, which needs no entry.
fn insert(pairs: &mut Pairs, key: &str, value: &str) -> std::result::Result<(), String> {
    if pairs.contains_key(key) {
        return Err(set_twice(key));
    }
    if !value.is_empty() {
        pairs.insert(key.into(), value.into());
    }
    Ok(())
}

fn set_twice(key: &str) -> String {
    format!("the label or option {key:?} sets this too: keep only one of them")
}
