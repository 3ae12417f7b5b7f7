//! The table of a service's own settings. Whether they fit the service and the swarm is left to the managers.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use proto::model::{
    Autoscale, Device, Policy, PolicyRule, ReplicaRange, Route, ScaleTarget, Schedule, Selector, Spelled,
};
use proto::units;

use crate::setting::{Error, Setting};
use crate::words::{AUDITING, MISSED_RUNS, OVERLAPS, REBALANCING, SWITCH};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceSettings {
    pub schedule: Option<Schedule>,
    pub autoscale: Option<Autoscale>,
    pub rebalance_on_join: bool,
    pub at_most_one: bool,
    pub prefer_local: bool,
    pub routes: Vec<Route>,
    pub inbound: Policy,
    pub egress: Policy,
    pub pinned_secrets: BTreeSet<String>,
    pub pinned_configs: BTreeSet<String>,
    pub privileged: bool,
    pub devices: Vec<Spelled<Device>>,
}

/// The settings while they are read. A schedule and autoscaling each consist of several.
#[derive(Default)]
pub struct Draft {
    settings: ServiceSettings,
    schedule: Schedule,
    replicas: Option<ReplicaRange>,
    targets: Vec<ScaleTarget>,
    down_delay: Option<Duration>,
}

pub const SETTINGS: &[Setting<Draft>] = &[
    Setting::single("schedule", |it, text| set(&mut it.schedule.cron, text.into())),
    Setting::single("schedule-timezone", |it, text| set(&mut it.schedule.timezone, text.into())),
    Setting::single("schedule-overlap", |it, text| set(&mut it.schedule.overlap, OVERLAPS.parse(text)?)),
    Setting::single("schedule-missed", |it, text| set(&mut it.schedule.missed, MISSED_RUNS.parse(text)?)),
    Setting::single("rebalance", |it, text| {
        set(&mut it.settings.rebalance_on_join, REBALANCING.parse(text)?)
    }),
    Setting::single("at-most-one", |it, text| set(&mut it.settings.at_most_one, SWITCH.parse(text)?)),
    Setting::single("prefer-local", |it, text| set(&mut it.settings.prefer_local, SWITCH.parse(text)?)),
    Setting::single("replicas", |it, text| set(&mut it.replicas, optional(text, str::parse)?)),
    Setting::list("scale-on", |it, text| add(&mut it.targets, targets(text)?)),
    Setting::single("scale-down-delay", |it, text| set(&mut it.down_delay, optional(text, duration)?)),
    Setting::list("routes", |it, text| add(&mut it.settings.routes, routes(text)?)),
    Setting::list("allow-from", |it, text| {
        add(&mut it.settings.inbound.rules, rules(text, PolicyRule::from_str)?)
    }),
    Setting::single("policy-mode", |it, text| set(&mut it.settings.inbound.is_audit, AUDITING.parse(text)?)),
    Setting::list("allow-egress", |it, text| add(&mut it.settings.egress.rules, rules(text, egress_rule)?)),
    Setting::single("egress-mode", |it, text| set(&mut it.settings.egress.is_audit, AUDITING.parse(text)?)),
    Setting::list("pinned-secrets", |it, text| add(&mut it.settings.pinned_secrets, names(text))),
    Setting::list("pinned-configs", |it, text| add(&mut it.settings.pinned_configs, names(text))),
    Setting::single("privileged", |it, text| set(&mut it.settings.privileged, SWITCH.parse(text)?)),
    Setting::list("devices", |it, text| add(&mut it.settings.devices, devices(text)?)),
];

impl Draft {
    /// The error names a setting that the others need.
    pub fn finish(self) -> Result<ServiceSettings, Error> {
        let Self { settings, schedule, replicas, mut targets, down_delay } = self;
        let missing = |name, reason| Err(Error { name, reason: format!("it is missing, but {reason}") });

        let schedule = Some(schedule).filter(|schedule| *schedule != Schedule::default());
        if schedule.as_ref().is_some_and(|schedule| schedule.cron.is_empty()) {
            return missing("schedule", "other settings describe it");
        }

        targets.sort_unstable();
        let autoscale = match replicas {
            None if targets.is_empty() && down_delay.is_none() => None,
            None => return missing("replicas", "autoscaling needs a range such as 2..20"),
            Some(_) if targets.is_empty() => {
                return missing("scale-on", "a range needs a target such as cpu=70%");
            }
            Some(replicas) => {
                let down_delay = down_delay.unwrap_or(Autoscale::DEFAULT_DOWN_DELAY);
                Some(Autoscale { replicas, targets, down_delay })
            }
        };
        Ok(ServiceSettings { schedule, autoscale, ..settings })
    }
}

fn set<T>(field: &mut T, value: T) -> Result<(), String> {
    *field = value;
    Ok(())
}

fn add<T>(list: &mut impl Extend<T>, values: Vec<T>) -> Result<(), String> {
    list.extend(values);
    Ok(())
}

fn optional<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    if text.is_empty() { Ok(None) } else { parse(text).map(Some) }
}

fn duration(text: &str) -> Result<Duration, String> {
    units::parse_duration(text).ok_or_else(|| format!("{text:?} is not a duration such as 5m"))
}

fn targets(list: &str) -> Result<Vec<ScaleTarget>, String> {
    optional(list, ScaleTarget::parse_list).map(Option::unwrap_or_default)
}

fn routes(list: &str) -> Result<Vec<Route>, String> {
    let mut routes: Vec<Route> = Vec::new();
    for text in Route::split_list(list) {
        let follows_header = routes
            .last()
            .is_some_and(|last| !last.request_headers.is_empty() || !last.response_headers.is_empty());
        let hint = if follows_header { "; a header with a space needs double quotes" } else { "" };

        routes.push(text.parse().map_err(|error| format!("{text:?}: {error}{hint}"))?);
    }
    Ok(routes)
}

/// An empty list, such as an unset variable leaves, allows nothing.
fn rules<E: Display>(
    list: &str,
    parse: fn(&str) -> Result<PolicyRule, E>,
) -> Result<Vec<PolicyRule>, String> {
    let rules = each_word(&list.replace(',', " "), parse)?;
    Ok(if rules.is_empty() { vec![PolicyRule { peer: Selector::None, ports: None }] } else { rules })
}

/// Its error offers no services or stacks, which only an inbound rule can name.
pub fn egress_rule(text: &str) -> Result<PolicyRule, &'static str> {
    text.parse().ok().ok_or(
        "expected an address, a subnet or any, with an optional :PORT[-PORT][/udp], or none; host names are \
         not supported",
    )
}

fn devices(list: &str) -> Result<Vec<Spelled<Device>>, String> {
    each_word(list, str::parse)
        .map_err(|reason| format!("{reason}; expected PATH[:PATH][:rwm] or a CDI name"))
}

fn names(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(String::from).collect()
}

fn each_word<T, E: Display>(list: &str, parse: fn(&str) -> Result<T, E>) -> Result<Vec<T>, String> {
    list.split_whitespace().map(|word| parse(word).map_err(|error| format!("{word:?}: {error}"))).collect()
}

#[cfg(test)]
mod tests {
    use proto::model::setting_labels::OF_SERVICE;

    use super::*;

    #[test]
    fn the_managers_know_the_label_of_each_setting() {
        assert_eq!(Vec::from_iter(SETTINGS.iter().map(Setting::label)), OF_SERVICE);
    }
}
