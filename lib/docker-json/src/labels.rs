//! Connects the labels in Docker's JSON with the settings that its client lacks.
//!
//! The labels exist only in the JSON: the managers keep the settings.

use proto::model::ClusterSpec;
use proto::model::Underlay;
use proto::model::setting_labels::{
    ACME_EMAIL, ALLOW_DEVICES, ALLOW_PRIVILEGED, DEFAULT_CERTIFICATE, PROXY_PROTOCOL_FROM, UNDERLAY,
};
use proto::wire;
use settings::labels::{Labels, filled};
pub use settings::labels::{of_container, of_service};
use settings::service::TaskSettings;
use settings::{SWITCH, Words};

use crate::object::{Error, Object};

const UNDERLAYS: Words<Option<Underlay>> =
    Words(&[("wireguard", Some(Underlay::Wireguard)), ("plain", Some(Underlay::Plain))]);

pub(crate) fn of_swarm(spec: &ClusterSpec) -> Labels {
    filled([
        (UNDERLAY, UNDERLAYS.print(spec.underlay)),
        (ACME_EMAIL, spec.acme.email.clone()),
        (
            PROXY_PROTOCOL_FROM,
            Vec::from_iter(spec.proxy.proxy_protocol_from.iter().map(ToString::to_string)).join(","),
        ),
        (
            DEFAULT_CERTIFICATE,
            spec.proxy.default_certificate.as_ref().map(|name| format!("secret:{name}")).unwrap_or_default(),
        ),
        (ALLOW_PRIVILEGED, SWITCH.print(spec.task_policy.allow_privileged)),
        (ALLOW_DEVICES, SWITCH.print(spec.task_policy.allow_devices)),
    ])
}

/// Moves the settings among a service's labels into its fields. `json` is the request.
pub(crate) fn apply_to_service(json: &Object<'_>, spec: &mut wire::ServiceSpec) -> Result<(), Error> {
    let labels = &mut spec.annotations.get_or_insert_default().labels;
    let settings =
        settings::labels::take(labels).map_err(|error| invalid(json, &error.label(), error.reason))?;
    let TaskSettings { egress, allow_metadata, pinned_secrets, pinned_configs, privileged, devices } =
        settings.task;

    // Docker's fields come from the request, and all others from the labels.
    *spec = wire::ServiceSpec {
        annotations: spec.annotations.take(),
        task: spec.task.take(),
        mode: spec.mode.take(),
        update: spec.update.take(),
        rollback: spec.rollback.take(),
        endpoint: spec.endpoint.take(),
        dependencies: std::mem::take(&mut spec.dependencies),
        volume_group: std::mem::take(&mut spec.volume_group),
        ..(&settings.spec).into()
    };

    let task = spec.task.get_or_insert_default();
    task.egress = (&egress).into();
    task.allow_metadata = allow_metadata;

    let container = task.container_mut();
    container.privileged = privileged;
    container.devices = devices.iter().map(ToString::to_string).collect();
    // A pinned name that the container lacks is no error, since `--secret-rm` leaves the label as it is.
    container.secrets.iter_mut().for_each(|it| it.pinned = pinned_secrets.contains(&it.secret_name));
    container.configs.iter_mut().for_each(|it| it.pinned = pinned_configs.contains(&it.config_name));
    Ok(())
}

/// Gives the swarm the labels of a request, and the settings that are among them.
pub(crate) fn apply_to_swarm(json: &Object<'_>, spec: &mut wire::ClusterSpec) -> Result<(), Error> {
    let mut labels: Labels = json.get("Labels")?;
    let mut switch = |key: &str| {
        let text = labels.remove(key).unwrap_or_default();
        SWITCH.parse(text.trim()).map_err(|reason| invalid(json, key, reason))
    };

    spec.task_policy = Some(wire::TaskPolicy {
        allow_privileged: switch(ALLOW_PRIVILEGED)?,
        allow_devices: switch(ALLOW_DEVICES)?,
    });

    // These stay as they are without their label, so that a client that sets its own labels cuts no node off.
    let underlay = UNDERLAYS.parse(labels.remove(UNDERLAY).unwrap_or_default().trim());
    if let Some(underlay) = underlay.map_err(|reason| invalid(json, UNDERLAY, reason))? {
        spec.set_underlay(underlay);
    }
    if let Some(list) = labels.remove(PROXY_PROTOCOL_FROM) {
        spec.proxy.get_or_insert_default().set_proxy_protocol_from(&list);
    }
    if let Some(secret) = labels.remove(DEFAULT_CERTIFICATE) {
        spec.proxy.get_or_insert_default().set_default_certificate(&secret);
    }
    if let Some(email) = labels.remove(ACME_EMAIL) {
        spec.acme.get_or_insert_default().email = email.trim().into();
    }

    spec.annotations.get_or_insert_default().labels = labels;
    Ok(())
}

fn invalid(json: &Object<'_>, key: &str, reason: String) -> Error {
    json.error(&format!("Labels[{key}]"), reason)
}

#[cfg(test)]
mod tests {
    use proto::model::Annotations;
    use proto::model::setting_labels::ROUTES;
    use settings::labels::OF_SERVICE;

    use super::*;
    use crate::parts::annotations_with;

    #[test]
    fn a_stored_label_is_not_shown_as_a_setting() {
        let labels = filled([
            ("swarmd.privileged", "true".into()),
            (ROUTES, "bank.test:80".into()),
            ("team", "a".into()),
        ]);
        let stored = Annotations { name: "web".into(), labels: labels.into() };

        let shown = annotations_with(&stored, &OF_SERVICE, filled([(ROUTES, "shop.test:80".into())]));

        assert_eq!(shown.labels, filled([(ROUTES, "shop.test:80".into()), ("team", "a".into())]));
    }
}
