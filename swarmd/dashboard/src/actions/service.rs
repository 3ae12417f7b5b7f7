//! Scales a service, updates its image, restarts it, and rolls it back.

use std::sync::Arc;

use proto::model::{Mode, Service, ServiceSpec, TaskSpec};
use proto::wire::update_service_request::Rollback;
use proto::wire::{self, UpdateServiceRequest, Version};
use swarm_client::image_name::without_digest;
use swarm_client::service_image;
use tonic::{Code, Status};

use super::{Dialog, Field, number, with_warnings, words};
use crate::address::Address;
use crate::api::{Api, Result};

#[derive(Clone, Copy)]
pub enum Action {
    Scale,
    UpdateImage,
    Restart,
    RollBack,
}

impl super::Action for Action {
    type Object = Service;
    const ALL: &[(Self, &str, &str)] = &[
        (Self::Scale, "scale", "Scale"),
        (Self::UpdateImage, "image", "Update image"),
        (Self::Restart, "restart", "Restart"),
        (Self::RollBack, "rollback", "Roll back"),
    ];

    fn target(service: &Service) -> [&str; 2] {
        ["services", service.id.as_str()]
    }

    fn dialog(self, service: &Service, input: &Address) -> Option<Dialog> {
        let value = input.get("value");
        let name = service.name();
        let replacement = match service.spec.update.parallelism {
            _ if service.spec.mode.is_job() => "The job runs again.".into(),
            0 => "All its tasks are replaced at once.".into(),
            parallelism => format!("Its tasks are replaced, {parallelism} at a time."),
        };

        Some(match self {
            Self::Scale => scale_dialog(service, value)?,
            Self::UpdateImage => {
                let current = without_digest(&service.spec.task.container.image);
                let image = if value.is_empty() { current } else { value };
                Dialog {
                    question: format!("Update the image of {name}"),
                    effect: replacement,
                    fields: vec![Field::text("value", "Image", image)],
                    command: words(&["service", "update", "--image", image, name]),
                    ..Dialog::default()
                }
            }
            Self::Restart => Dialog {
                question: format!("Restart {name}?"),
                effect: replacement,
                command: words(&["service", "update", "--force", name]),
                is_destructive: true,
                ..Dialog::default()
            },
            Self::RollBack if service.automatic_rollback().is_some() => return None,
            Self::RollBack => rollback_dialog(service, input)?,
        })
    }
}

fn rollback_dialog(service: &Service, input: &Address) -> Option<Dialog> {
    let name = service.name();
    // The script loads the preview again if the service changes meanwhile.
    let preview = Address::new(&["preview", "service-rollback", service.id.as_str()])
        .with("version", &service.spec_version.to_string())
        .with("values", input.get("values"));

    service.previous_spec.is_some().then(|| Dialog {
        question: format!("Roll {name} back?"),
        effect: "It gets the settings, secrets and configs from before its last change.".into(),
        fields: vec![Field::hidden("value", service.meta.version)],
        command: words(&["service", "rollback", name]),
        is_destructive: true,
        preview: Some(preview),
        ..Dialog::default()
    })
}

fn scale_dialog(service: &Service, value: &str) -> Option<Dialog> {
    let (name, replicas) = (service.name(), service.spec.mode.replicas()?);
    let range = service.spec.autoscale.as_ref().map(|autoscale| autoscale.replicas.to_string());
    let value =
        if value.is_empty() { range.clone().unwrap_or_else(|| replicas.to_string()) } else { value.into() };
    let stopped = value.parse().map_or(0, |wanted| replicas.saturating_sub(wanted));
    let (effect, command) = match range {
        Some(range) => (
            format!("It scales itself within {range}. Give another range, or a number to end autoscaling."),
            words(&["service", "update", "--replicas", &value, name]),
        ),
        None => (
            format!("It is set to {replicas} now."),
            words(&["service", "scale", &format!("{name}={value}")]),
        ),
    };
    Some(Dialog {
        question: format!("Scale {name}"),
        effect: if stopped > 0 { format!("{effect} This stops {stopped} of its tasks.") } else { effect },
        fields: vec![Field::text("value", "Replicas", &value)],
        command,
        is_destructive: stopped > 0,
        ..Dialog::default()
    })
}

impl Action {
    pub(super) async fn perform(self, api: &Api, id: &str, value: &str) -> Result<String> {
        let service: Service = api.get(id).await?;
        let (name, mut spec) = (service.name(), ServiceSpec::clone(&service.spec));
        let (mut version, mut rollback) = (service.meta.version, Rollback::None);
        let result = match self {
            Self::Scale => scale(&mut spec, value).map(|()| format!("Scaling {name} to {value}."))?,
            Self::UpdateImage => set_image(api, Arc::make_mut(&mut spec.task), value)
                .await
                .map(|()| format!("Updating {name}."))?,
            Self::Restart => {
                Arc::make_mut(&mut spec.task).force_update = service.spec.task.force_update.wrapping_add(1);
                format!("Restarting {name}.")
            }
            Self::RollBack => {
                // A second click must not undo the first one.
                (version, rollback) = (number(value)?, Rollback::Previous);
                format!("Rolling {name} back.")
            }
        };
        let request = UpdateServiceRequest {
            service_id: id.into(),
            service_version: Some(Version { index: version }),
            spec: Some((&spec).into()),
            rollback: rollback.into(),
            ..Default::default()
        };
        let warnings = api.control().update_service(request).await?.into_inner().warnings;
        Ok(with_warnings(result, &warnings))
    }
}

fn scale(spec: &mut ServiceSpec, value: &str) -> Result<()> {
    spec.autoscale.take_if(|_| !value.contains(".."));
    let replicas = match &mut spec.autoscale {
        Some(autoscale) => {
            autoscale.replicas = value.parse().map_err(Status::invalid_argument)?;
            autoscale.replicas.nearest(spec.mode.replicas().unwrap_or_default())
        }
        None => number(value)?,
    };
    spec.mode = Mode::Replicated { replicas };
    Ok(())
}

/// An image that cannot be found is refused, so that a typing error stops no task.
async fn set_image(api: &Api, task: &mut TaskSpec, image: &str) -> Result<()> {
    let mut changed = wire::TaskSpec::from(&*task);
    service_image::change(changed.container_mut(), image);

    let resolved = api.node().resolve_image(service_image::lookup(changed.container_mut())).await;
    // The browser would take a registry's refusal for the end of its session.
    let resolved = resolved
        .map_err(|error| match error.code() {
            Code::Unauthenticated => Status::failed_precondition(error.message()),
            _ => error,
        })?
        .into_inner();

    service_image::Version::resolved(image, resolved, &task.container.image).apply(&mut changed);
    *task = TaskSpec::try_from(changed).map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(())
}
