//! Writes the settings that Docker's client lacks as labels, and reads them back. See `docs/guides/stacks.md`.
//!
//! The labels exist only in the JSON: the managers keep the settings.

use std::collections::BTreeMap;

use proto::model::setting_labels::{
    ACME_EMAIL, ALLOW_DEVICES, ALLOW_EGRESS, ALLOW_FROM, ALLOW_PRIVILEGED, AT_MOST_ONE, DEVICES, EGRESS_MODE,
    MISSED, OVERLAP, PINNED_CONFIGS, PINNED_SECRETS, POLICY_MODE, PRIVILEGED, REBALANCE, REPLICAS, ROUTES,
    SCALE_DOWN_DELAY, SCALE_ON, SCHEDULE, TIMEZONE, UNDERLAY,
};
use proto::model::{
    Autoscale, ClusterSpec, ContainerSpec, DataKind, Missed, Overlap, ScaleTarget, ServiceSpec, Spelled,
};
use proto::{units, wire};

use crate::object::{Error, Object};

type Labels = BTreeMap<String, String>;

const OVERLAPS: [(&str, Overlap); 3] =
    [("skip", Overlap::Skip), ("queue", Overlap::Queue), ("replace", Overlap::Replace)];
const MISSED_RUNS: [(&str, Missed); 2] = [("run-once", Missed::RunOnce), ("skip", Missed::Skip)];
const REBALANCING: [(&str, bool); 2] = [("on-join", true), ("never", false)];
const AUDITING: [(&str, bool); 2] = [("audit", true), ("enforce", false)];
const UNDERLAYS: [(&str, bool); 2] = [("wireguard", true), ("plain", false)];
const SWITCH: [(&str, bool); 2] = [("true", true), ("false", false)];

/// A setting that has its default gets no label.
pub fn of_service(spec: &ServiceSpec) -> Labels {
    let mut labels = of_container(&spec.task.container);
    if let Some(schedule) = &spec.schedule {
        labels.extend(filled([
            (SCHEDULE, schedule.cron.clone()),
            (TIMEZONE, schedule.timezone.clone()),
            (OVERLAP, word(&OVERLAPS, schedule.overlap)),
            (MISSED, word(&MISSED_RUNS, schedule.missed)),
        ]));
    }
    if let Some(autoscale) = &spec.autoscale {
        let delay = Some(autoscale.down_delay).filter(|delay| *delay != Autoscale::DEFAULT_DOWN_DELAY);
        labels.extend(filled([
            (REPLICAS, autoscale.replicas.to_string()),
            (SCALE_ON, ScaleTarget::format_list(&autoscale.targets)),
            (SCALE_DOWN_DELAY, delay.map(units::duration).unwrap_or_default()),
        ]));
    }
    labels.extend(filled([
        (REBALANCE, word(&REBALANCING, spec.rebalance_on_join)),
        (AT_MOST_ONE, word(&SWITCH, spec.at_most_one)),
        (ROUTES, join(&spec.routes)),
        (ALLOW_FROM, join(&spec.inbound.rules)),
        (POLICY_MODE, word(&AUDITING, spec.inbound.is_audit)),
        (ALLOW_EGRESS, join(&spec.task.egress.rules)),
        (EGRESS_MODE, word(&AUDITING, spec.task.egress.is_audit)),
    ]));
    labels
}

pub fn of_container(container: &ContainerSpec) -> Labels {
    let pinned = |kind| {
        let pinned = container.references_of(kind).filter(|reference| reference.is_pinned);
        Vec::from_iter(pinned.map(|reference| reference.name.as_str())).join(",")
    };
    filled([
        (PINNED_SECRETS, pinned(DataKind::Secret)),
        (PINNED_CONFIGS, pinned(DataKind::Config)),
        (PRIVILEGED, word(&SWITCH, container.privileged)),
        (DEVICES, Vec::from_iter(container.devices.iter().map(Spelled::text)).join(" ")),
    ])
}

pub(crate) fn of_swarm(spec: &ClusterSpec) -> Labels {
    let policy = spec.task_policy;
    filled([
        (UNDERLAY, word(&UNDERLAYS, spec.wireguard_underlay)),
        (ACME_EMAIL, spec.acme.email.clone()),
        (ALLOW_PRIVILEGED, word(&SWITCH, policy.allow_privileged)),
        (ALLOW_DEVICES, word(&SWITCH, policy.allow_devices)),
    ])
}

fn filled<const N: usize>(labels: [(&str, String); N]) -> Labels {
    labels
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| (key.into(), value))
        .collect()
}

fn join(values: &[impl ToString]) -> String {
    Vec::from_iter(values.iter().map(ToString::to_string)).join(" ")
}

/// Splits a label at white space and at commas, which no rule contains.
pub fn split_rules(list: &str) -> Vec<String> {
    split(&list.replace(',', " "))
}

/// Splits a label at white space, except next to a comma.
pub fn split(list: &str) -> Vec<String> {
    Vec::from_iter(list.split(',').map(str::trim)).join(",").split_whitespace().map(Into::into).collect()
}

/// Returns the empty word for the default.
fn word<T: Default + PartialEq>(choices: &[(&str, T)], value: T) -> String {
    let found = choices.iter().find(|(_, choice)| *choice == value && value != T::default());
    found.map(|(word, _)| (*word).to_owned()).unwrap_or_default()
}

/// Turns the labels of a spec into the settings that they stand for. Privileges and devices that it has already stay.
pub fn take_settings(spec: &mut wire::ServiceSpec) -> Result<(), Error> {
    let annotations = spec.annotations.get_or_insert_default();
    let json = serde_json::json!({ "Labels": annotations.labels });
    let object = Object::new(&json)?;
    let mut settings = Settings::new(&object)?;
    let container = spec.task.get_or_insert_default().container_mut();
    let (privileged, devices) = (container.privileged, std::mem::take(&mut container.devices));
    settings.apply_to(container)?;
    container.privileged |= privileged;
    container.devices.extend(devices);
    spec.schedule = settings.schedule()?;
    spec.rebalance_on_join = settings.rebalance_on_join()?;
    spec.at_most_one = settings.at_most_one()?;
    spec.autoscale = settings.autoscale()?;
    spec.routes = settings.routes();
    spec.inbound = settings.inbound()?;
    spec.task.get_or_insert_default().egress = settings.egress()?;
    annotations.labels = settings.labels;
    Ok(())
}

/// The labels of a request, from which the settings are taken out one by one.
pub(crate) struct Settings<'a> {
    json: &'a Object<'a>,
    /// The user's own labels remain here.
    pub labels: Labels,
}

impl<'a> Settings<'a> {
    pub fn new(json: &'a Object<'a>) -> Result<Self, Error> {
        Ok(Self { json, labels: json.get("Labels")? })
    }

    pub fn schedule(&mut self) -> Result<Option<wire::Schedule>, Error> {
        let schedule = wire::Schedule {
            cron: self.text(SCHEDULE),
            timezone: self.text(TIMEZONE),
            overlap: wire::schedule::Overlap::from(self.choice(OVERLAP, &OVERLAPS)?).into(),
            missed: wire::schedule::Missed::from(self.choice(MISSED, &MISSED_RUNS)?).into(),
        };
        match (schedule == wire::Schedule::default(), schedule.cron.is_empty()) {
            (true, _) => Ok(None),
            (false, true) => Err(self.error(SCHEDULE, "it is missing, but other labels describe it".into())),
            (false, false) => Ok(Some(schedule)),
        }
    }

    pub fn autoscale(&mut self) -> Result<Option<wire::Autoscale>, Error> {
        let texts @ [replicas, targets, delay] =
            &[REPLICAS, SCALE_ON, SCALE_DOWN_DELAY].map(|key| self.text(key));
        if texts.iter().all(String::is_empty) {
            return Ok(None);
        }
        let down_delay =
            if delay.is_empty() { Some(Autoscale::DEFAULT_DOWN_DELAY) } else { units::parse_duration(delay) };
        let autoscale = Autoscale {
            replicas: replicas.parse().map_err(|reason| self.error(REPLICAS, reason))?,
            targets: ScaleTarget::parse_list(targets).map_err(|reason| self.error(SCALE_ON, reason))?,
            down_delay: down_delay.ok_or_else(|| {
                self.error(SCALE_DOWN_DELAY, format!("{delay:?} is not a duration such as 5m"))
            })?,
        };
        Ok(Some((&autoscale).into()))
    }

    pub fn routes(&mut self) -> Vec<String> {
        split(&self.text(ROUTES))
    }

    pub fn inbound(&mut self) -> Result<Option<wire::Policy>, Error> {
        self.rules(ALLOW_FROM, POLICY_MODE)
    }

    pub fn egress(&mut self) -> Result<Option<wire::Policy>, Error> {
        self.rules(ALLOW_EGRESS, EGRESS_MODE)
    }

    /// An empty list, such as an unset variable leaves, allows nothing.
    fn rules(&mut self, list: &str, mode: &str) -> Result<Option<wire::Policy>, Error> {
        let rules = self.labels.remove(list).map(|list| split_rules(&list));
        let rules = rules.map(|rules| if rules.is_empty() { vec!["none".into()] } else { rules });
        let policy = wire::Policy {
            rules: rules.unwrap_or_default(),
            audit: self.choice(mode, &AUDITING)?,
            ..Default::default()
        };
        Ok((policy != wire::Policy::default()).then_some(policy))
    }

    pub fn rebalance_on_join(&mut self) -> Result<bool, Error> {
        self.choice(REBALANCE, &REBALANCING)
    }

    pub fn at_most_one(&mut self) -> Result<bool, Error> {
        self.choice(AT_MOST_ONE, &SWITCH)
    }

    /// A pinned name that the container lacks is no error, since `--secret-rm` leaves the label as it is.
    pub fn apply_to(&mut self, container: &mut wire::ContainerSpec) -> Result<(), Error> {
        let (secrets, configs) = (self.text(PINNED_SECRETS), self.text(PINNED_CONFIGS));
        let has = |names: &str, name: &str| {
            !name.is_empty() && names.split(',').any(|listed| listed.trim() == name)
        };
        container.secrets.iter_mut().for_each(|secret| secret.pinned = has(&secrets, &secret.secret_name));
        container.configs.iter_mut().for_each(|config| config.pinned = has(&configs, &config.config_name));
        container.privileged = self.choice(PRIVILEGED, &SWITCH)?;
        container.devices = self.text(DEVICES).split_whitespace().map(Into::into).collect();
        Ok(())
    }

    pub fn policy(&mut self) -> Result<wire::TaskPolicy, Error> {
        Ok(wire::TaskPolicy {
            allow_privileged: self.choice(ALLOW_PRIVILEGED, &SWITCH)?,
            allow_devices: self.choice(ALLOW_DEVICES, &SWITCH)?,
        })
    }

    /// These stay as they are without their label, so that a client that sets its own labels cuts no node off.
    pub fn apply_to_swarm(&mut self, spec: &mut wire::ClusterSpec) -> Result<(), Error> {
        if self.labels.contains_key(UNDERLAY) {
            spec.wireguard_underlay = self.choice(UNDERLAY, &UNDERLAYS)?;
        }
        if self.labels.contains_key(ACME_EMAIL) {
            spec.acme.get_or_insert_default().email = self.text(ACME_EMAIL);
        }
        Ok(())
    }

    fn text(&mut self, key: &str) -> String {
        self.labels.remove(key).unwrap_or_default().trim().to_owned()
    }

    fn choice<T: Copy + Default>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<T, Error> {
        let given = self.text(key);
        match choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(&given)) {
            Some((_, value)) => Ok(*value),
            None if given.is_empty() => Ok(T::default()),
            None => {
                let words = Vec::from_iter(choices.iter().map(|(word, _)| *word)).join(", ");
                Err(self.error(key, format!("{given:?} is not one of {words}")))
            }
        }
    }

    fn error(&self, key: &str, reason: String) -> Error {
        self.json.error(&format!("Labels[{key}]"), reason)
    }
}

#[cfg(test)]
mod tests {
    use proto::model::Annotations;
    use proto::model::setting_labels::OF_SERVICE;

    use super::*;
    use crate::parts::annotations_with;

    #[test]
    fn a_stored_label_is_not_shown_as_a_setting() {
        let labels =
            filled([(PRIVILEGED, "true".into()), (ROUTES, "bank.test:80".into()), ("team", "a".into())]);
        let stored = Annotations { name: "web".into(), labels };

        let shown = annotations_with(&stored, &OF_SERVICE, filled([(ROUTES, "shop.test:80".into())]));

        assert_eq!(shown.labels, filled([(ROUTES, "shop.test:80".into()), ("team", "a".into())]));
    }
}
