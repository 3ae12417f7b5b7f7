//! Refuses `swarmd.` labels that nothing reads. Their object would lack the protection that its user has asked
//! for.
//!
//! An object keeps the labels that it has already, which an earlier release may have accepted.

use proto::model::setting_labels::{OF_VOLUME, PREFIX};
use proto::model::{
    AFFINITY_LABEL, FILES_DIGEST_LABEL, FILES_IMAGE_LABEL, FILES_UNTRACKED_LABEL, Labels, NetworkSpec,
    ServiceSpec,
};
use settings::labels::OF_SERVICE;

use crate::error::Error;

/// The label of a service that names the data without which it may start, for the clients that have no `--leave-data`.
pub(crate) const LEAVE_DATA_LABEL: &str = "swarmd.leave-data";

/// The most letters that a typing error has added, dropped, changed or swapped.
const MAX_TYPOS: usize = 2;

/// The beginnings of the labels with which swarmd marks objects for itself.
const MARKS: [&str; 6] = [
    FILES_DIGEST_LABEL,
    FILES_IMAGE_LABEL,
    FILES_UNTRACKED_LABEL,
    "swarmd.import",
    "swarmd.one-off",
    "swarmd.unnamed",
];

/// The kind of object that has a label.
#[derive(Clone, Copy)]
enum Owner {
    Service,
    Container,
    Volume,
    Network,
}

pub fn check(spec: &ServiceSpec, current: Option<&ServiceSpec>) -> Result<(), Error> {
    let known = current.map(|it| &it.annotations.labels);
    check_new("spec.annotations.labels", Owner::Service, &spec.annotations.labels, known)?;

    let container = &spec.task.container;
    let current = current.map(|it| &it.task.container);
    check_new(
        "spec.task.container.labels",
        Owner::Container,
        &container.labels,
        current.map(|it| &it.labels),
    )?;

    for (index, mount) in container.mounts.iter().enumerate() {
        let Some(volume) = &mount.volume else { continue };
        let same = current.and_then(|it| it.mounts.iter().find(|old| old.target == mount.target));
        let known = same.and_then(|old| old.volume.as_ref()).map(|old| &old.labels);
        let field = format!("spec.task.container.mounts[{index}].volume_options.labels");
        check_new(&field, Owner::Volume, &volume.labels, known)?;
    }
    Ok(())
}

pub fn check_network(spec: &NetworkSpec, current: Option<&NetworkSpec>) -> Result<(), Error> {
    let known = current.map(|it| &it.annotations.labels);
    check_new("spec.annotations.labels", Owner::Network, &spec.annotations.labels, known)
}

fn check_new(field: &str, owner: Owner, labels: &Labels, known: Option<&Labels>) -> Result<(), Error> {
    for (key, value) in labels {
        let is_new = known.is_none_or(|known| known.get(key) != Some(value));
        if is_new && let Some(remedy) = objection(owner, key, value) {
            return Err(Error::invalid(field, key, remedy));
        }
    }
    Ok(())
}

fn objection(owner: Owner, key: &str, value: &str) -> Option<String> {
    let folded = key.trim().to_ascii_lowercase();
    if !folded.starts_with(PREFIX) || MARKS.iter().any(|mark| key.starts_with(mark)) {
        return None;
    }

    if let Some(name) = folded.strip_prefix(PREFIX).filter(|name| OF_VOLUME.contains(name)) {
        let command = if name.starts_with("backup") { "backup create --schedule" } else { "volume update" };
        return Some(format!(
            "no label carries this setting: use \"swarmctl {command}\", or put {name:?} under the volume's \
             x-swarmd and deploy with swarmctl"
        ));
    }

    Some(match (owner, nearest_setting(&folded)) {
        (Owner::Volume, _) if key == AFFINITY_LABEL => return None,
        (Owner::Service, _) if key == LEAVE_DATA_LABEL => return None,
        (Owner::Service, _) if key == AFFINITY_LABEL => match value {
            "" | "required" | "none" => return None,
            _ => format!("a service takes required or none, not {value:?}"),
        },
        (Owner::Service, Some(setting)) if key == setting => {
            "this label is a setting only in Compose files and with Docker's client: use swarmctl's flag for it".into()
        }
        (Owner::Service, Some(setting)) | (Owner::Volume, Some(setting @ AFFINITY_LABEL)) => {
            format!("no setting has this name; did you mean {setting:?}?")
        }
        (_, Some(setting)) => {
            format!("it has no effect here: set {setting:?} on the service, such as under deploy.labels")
        }
        (Owner::Network, None) => "a network has no such label: its settings are driver options, such as policy=deny".into(),
        (_, None) => format!("no setting has this name: give your own labels another prefix than {PREFIX:?}"),
    })
}

/// Returns warnings about labels that would be settings with the right prefix. They may be another tool's.
pub fn near_misses(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    let keys = spec.annotations.labels.keys().chain(spec.task.container.labels.keys());
    keys.filter(|key| !key.starts_with(PREFIX)).filter_map(|key| {
        let setting = intended_setting(key)?;
        Some(format!(
            "the label {key:?} means nothing to swarmd; did you mean the service label {setting:?}?"
        ))
    })
}

fn intended_setting(key: &str) -> Option<&'static str> {
    let key = key.to_ascii_lowercase();
    let mut words = key.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.find(|word| strsim::osa_distance(word, PREFIX.trim_end_matches('.')) <= 1)?;
    nearest_setting(&format!("{PREFIX}{}", Vec::from_iter(words).join("-")))
}

fn nearest_setting(key: &str) -> Option<&'static str> {
    let settings = OF_SERVICE.iter().copied().chain([AFFINITY_LABEL, LEAVE_DATA_LABEL]);
    let candidates = settings.filter(|setting| setting.len().abs_diff(key.len()) <= MAX_TYPOS);
    let (typos, setting) = candidates.map(|setting| (strsim::osa_distance(key, setting), setting)).min()?;
    (typos <= MAX_TYPOS).then_some(setting)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{Mount, VolumeOptions};

    use super::*;
    use crate::fixtures::service;

    fn labelled(of_service: &str, of_container: &str) -> ServiceSpec {
        let mut spec = ServiceSpec::clone(&service(1, &[]).spec);
        spec.annotations.labels.insert(of_service.into(), "none".into());
        Arc::make_mut(&mut spec.task).container.labels.insert(of_container.into(), "none".into());
        spec
    }

    fn with_volume(label: &str) -> ServiceSpec {
        let volume = VolumeOptions { labels: [(label.into(), "none".into())].into(), ..Default::default() };
        let mut spec = labelled("team", "team");
        Arc::make_mut(&mut spec.task)
            .container
            .mounts
            .push(Mount { volume: Some(volume), ..Mount::default() });
        spec
    }

    #[test]
    fn a_network_has_no_settings_among_its_labels() {
        let mut spec = NetworkSpec::default();
        spec.annotations.labels.insert("swarmd.policy".into(), "deny".into());

        assert!(check_network(&spec, None).unwrap_err().to_string().contains("policy=deny"));
        check_network(&spec, Some(&spec)).unwrap();
    }

    #[test]
    fn a_label_that_nothing_reads_is_refused_unless_the_service_has_it_already() {
        for (spec, reason) in [
            (labelled("swarmd.privileged", "team"), "use swarmctl's flag"),
            (labelled("swarmd.allow_from", "team"), "did you mean \"swarmd.allow-from\"?"),
            (labelled("Swarmd.AllowEgress", "team"), "did you mean \"swarmd.allow-egress\"?"),
            (labelled("team", "swarmd.allow-from"), "under deploy.labels"),
            (labelled("team", "swarmd.affinity"), "under deploy.labels"),
            (labelled("swarmd.firewall", "team"), "no setting has this name"),
            (with_volume("swarmd.afinity"), "did you mean \"swarmd.affinity\"?"),
            (with_volume("swarmd.standby"), "use \"swarmctl volume update\""),
            (with_volume("swarmd.at-most-one"), "under deploy.labels"),
        ] {
            let refusal = check(&spec, None).unwrap_err().to_string();
            assert!(refusal.contains(reason), "{refusal}");
            check(&spec, Some(&spec)).unwrap();
        }
    }

    #[test]
    fn other_labels_are_accepted() {
        for key in
            ["swarmd.affinity", "swarmd.one-off", "swarmd.imported", "swarmd.import-helper", "swarm.routes"]
        {
            check(&labelled(key, "team"), None).unwrap();
            check(&with_volume(key), None).unwrap();
        }
    }

    #[test]
    fn a_setting_with_a_similar_prefix_gets_a_warning() {
        for prefix in ["x-swarmd.", "swarm.", "swamrd.", "swarmd-", "swarmd/", "io.swarmd."] {
            let key = format!("{prefix}allow-from");
            for spec in [labelled(&key, "team"), labelled("team", &key)] {
                check(&spec, None).unwrap();
                assert!(String::from_iter(near_misses(&spec)).ends_with("\"swarmd.allow-from\"?"), "{key}");
            }
        }

        for key in ["swarmd.affinity", "swarm.cronjob.schedule", "traefik.swarm.network", "backup.schedule"] {
            assert_eq!(near_misses(&labelled(key, key)).next(), None);
        }
    }
}
