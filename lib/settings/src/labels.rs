//! Writes the settings of a service as labels for Docker's clients, and reads them back.

use std::collections::BTreeMap;

use proto::model::setting_labels::{
    ALLOW_EGRESS, ALLOW_FROM, AT_MOST_ONE, DEVICES, EGRESS_MODE, MISSED, OVERLAP, PINNED_CONFIGS,
    PINNED_SECRETS, POLICY_MODE, PREFER_LOCAL, PRIVILEGED, REBALANCE, REPLICAS, ROUTES, SCALE_DOWN_DELAY,
    SCALE_ON, SCHEDULE, TIMEZONE,
};
use proto::model::{Autoscale, ContainerSpec, DataKind, ScaleTarget, ServiceSpec, Spelled};
use proto::units;

use crate::service::{Draft, SETTINGS, ServiceSettings};
use crate::setting::Error;
use crate::words::{AUDITING, MISSED_RUNS, OVERLAPS, REBALANCING, SWITCH};

pub type Labels = BTreeMap<String, String>;

/// Takes the settings out of the labels of a request. The user's own labels remain.
pub fn take(labels: &mut Labels) -> Result<ServiceSettings, Error> {
    let mut draft = Draft::default();
    for setting in SETTINGS {
        if let Some(text) = labels.remove(&setting.label()) {
            setting.read(&mut draft, &text)?;
        }
    }
    draft.finish()
}

/// A setting that has its default gets no label.
pub fn of_service(spec: &ServiceSpec) -> Labels {
    let mut labels = of_container(&spec.task.container);
    if let Some(schedule) = &spec.schedule {
        labels.extend(filled([
            (SCHEDULE, schedule.cron.clone()),
            (TIMEZONE, schedule.timezone.clone()),
            (OVERLAP, OVERLAPS.print(schedule.overlap)),
            (MISSED, MISSED_RUNS.print(schedule.missed)),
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
        (REBALANCE, REBALANCING.print(spec.rebalance_on_join)),
        (AT_MOST_ONE, SWITCH.print(spec.at_most_one)),
        (PREFER_LOCAL, SWITCH.print(spec.prefer_local)),
        (ROUTES, join(&spec.routes)),
        (ALLOW_FROM, join(&spec.inbound.rules)),
        (POLICY_MODE, AUDITING.print(spec.inbound.is_audit)),
        (ALLOW_EGRESS, join(&spec.task.egress.rules)),
        (EGRESS_MODE, AUDITING.print(spec.task.egress.is_audit)),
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
        (PRIVILEGED, SWITCH.print(container.privileged)),
        (DEVICES, Vec::from_iter(container.devices.iter().map(Spelled::text)).join(" ")),
    ])
}

/// Leaves out the labels without a value.
pub fn filled<const N: usize>(labels: [(&str, String); N]) -> Labels {
    labels
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| (key.into(), value))
        .collect()
}

fn join(values: &[impl ToString]) -> String {
    Vec::from_iter(values.iter().map(ToString::to_string)).join(" ")
}
