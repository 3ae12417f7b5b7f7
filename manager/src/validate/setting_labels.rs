//! Refuses labels that look like settings. Their service would run without the protection that its user has asked for.

use std::collections::BTreeMap;

use proto::model::ServiceSpec;
use proto::model::setting_labels::{OF_SERVICE, PREFIX};

use crate::error::Error;

/// The most letters that a typing error has added, dropped, changed or swapped.
const MAX_TYPOS: usize = 2;

type Labels = BTreeMap<String, String>;

/// A service keeps the labels that its `current` spec has, which an earlier release may have accepted.
pub fn check(spec: &ServiceSpec, current: Option<&ServiceSpec>) -> Result<(), Error> {
    if let Some((key, setting)) = find_new(&spec.annotations.labels, current.map(|it| &it.annotations.labels))
    {
        let remedy = if key == setting {
            "this label is a setting only in Compose files and with Docker's client: use swarmctl's flag for it".into()
        } else {
            format!("no setting has this name; did you mean {setting:?}?")
        };
        return Err(Error::invalid("spec.annotations.labels", key, remedy));
    }

    if let Some((key, setting)) =
        find_new(&spec.task.container.labels, current.map(|it| &it.task.container.labels))
    {
        let remedy = format!(
            "it has no effect on a container: set {setting:?} on the service, such as under deploy.labels"
        );
        return Err(Error::invalid("spec.task.container.labels", key, remedy));
    }
    Ok(())
}

/// Returns the first new or changed label that resembles a setting, with that setting.
fn find_new<'a>(labels: &'a Labels, current: Option<&Labels>) -> Option<(&'a str, &'static str)> {
    let mut new = labels.iter().filter(|(key, value)| current.is_none_or(|it| it.get(*key) != Some(value)));
    new.find_map(|(key, _)| Some((key.as_str(), nearest_setting(key)?)))
}

fn nearest_setting(key: &str) -> Option<&'static str> {
    let key = key.trim().to_ascii_lowercase();
    if !key.starts_with(PREFIX) {
        return None;
    }
    let candidates = OF_SERVICE.into_iter().filter(|setting| setting.len().abs_diff(key.len()) <= MAX_TYPOS);
    let (typos, setting) = candidates.map(|setting| (strsim::osa_distance(&key, setting), setting)).min()?;
    (typos <= MAX_TYPOS).then_some(setting)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fixtures::service;

    fn labelled(of_service: &str, of_container: &str) -> ServiceSpec {
        let mut spec = ServiceSpec::clone(&service(1, &[]).spec);
        spec.annotations.labels.insert(of_service.into(), "true".into());
        Arc::make_mut(&mut spec.task).container.labels.insert(of_container.into(), "true".into());
        spec
    }

    #[test]
    fn a_label_that_resembles_a_setting_is_refused_unless_the_service_has_it_already() {
        for (spec, reason) in [
            (labelled("swarmd.privileged", "team"), "use swarmctl's flag"),
            (labelled("swarmd.allow_from", "team"), "did you mean \"swarmd.allow-from\"?"),
            (labelled("Swarmd.AllowEgress", "team"), "did you mean \"swarmd.allow-egress\"?"),
            (labelled("team", "swarmd.allow-from"), "under deploy.labels"),
        ] {
            let refusal = check(&spec, None).unwrap_err().to_string();
            assert!(refusal.contains(reason), "{refusal}");
            check(&spec, Some(&spec)).unwrap();
        }
    }

    #[test]
    fn other_labels_are_accepted() {
        for key in ["swarmd.affinity", "swarmd.one-off", "swarmd.imported", "swarm.routes"] {
            check(&labelled(key, key), None).unwrap();
        }
    }
}
