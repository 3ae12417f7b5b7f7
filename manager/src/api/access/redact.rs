//! Removes from an answer what a token may not see: the objects of other stacks, and values that may be passwords.
//!
//! An operator gets complete specs, since an update sends the whole spec back.

use prost::bytes::Bytes;
use proto::model::{AccessRole, Grant, STACK_LABEL, SwarmImage};
use proto::{Payload, image, local, stack, wire};
use raft_store::Tables;

use super::visibility::Hide as _;

pub(super) type Redactor = fn(Bytes, &Reader<'_>) -> Option<Bytes>;

pub(super) struct Reader<'a> {
    pub grant: &'a Grant,
    pub tables: &'a Tables,
}

pub(super) trait Redact: Payload {
    fn redact(&mut self, reader: &Reader<'_>);
}

pub(super) fn encoded<R: Redact>(answer: Bytes, reader: &Reader<'_>) -> Option<Bytes> {
    let mut answer = R::from_bytes(answer).ok()?;
    answer.redact(reader);
    Some(answer.into_bytes())
}

/// Each method that takes an object redacts it, and returns whether the reader may see it at all.
impl Reader<'_> {
    fn service(&self, service: &mut wire::Service) -> bool {
        if self.is_viewer() {
            service.spec.hide();
            service.previous_spec.hide();
        }
        self.covers(service.spec.as_ref().and_then(|spec| spec.annotations.as_ref()))
    }

    fn task(&self, task: &mut wire::Task) -> bool {
        if self.is_viewer() {
            task.spec.hide();
            task.log_driver.hide();
        }
        self.covers_service(&task.service_id)
            .unwrap_or_else(|| self.covers(task.service_annotations.as_ref()))
    }

    fn secret(&self, secret: &wire::Secret) -> bool {
        self.covers(secret.spec.as_ref().and_then(|spec| spec.annotations.as_ref()))
    }

    fn config(&self, config: &wire::Config) -> bool {
        self.covers(config.spec.as_ref().and_then(|spec| spec.annotations.as_ref()))
    }

    fn stack(&self, stack: &mut stack::Stack) -> bool {
        // It may name other stacks.
        let previous = stack.previous.iter_mut().flat_map(|past| &mut past.rollout);
        stack.rollout.iter_mut().chain(previous).for_each(|rollout| rollout.grant = None);
        self.grant.covers(Some(&stack.name))
    }

    fn image(&self, listed: &mut image::Listed) -> bool {
        let Some(image) = &mut listed.image else { return false };
        let is_open = SwarmImage::try_from(image.clone()).is_ok_and(|image| image.is_open_to(self.grant));

        image.readers.clear();
        image.stacks.retain(|stack| self.grant.covers(Some(stack)));
        image
            .tags
            .retain(|name, _| SwarmImage::stack_of_name(name).is_none_or(|it| self.grant.covers(Some(it))));
        is_open
    }

    fn cluster(&self, cluster: &mut wire::Cluster) -> bool {
        cluster.hide();
        true
    }

    /// The attributes of a line may be environment variables.
    fn log_line(&self, line: &mut wire::LogMessage) -> bool {
        line.attrs.retain(|_| !self.is_viewer());
        true
    }

    fn event(&self, event: &local::Event) -> bool {
        let service = event.attributes.get("serviceid").unwrap_or(&event.id);
        self.covers_service(service).unwrap_or(self.grant.is_for_whole_swarm())
    }

    fn is_viewer(&self) -> bool {
        self.grant.role == AccessRole::Viewer
    }

    fn covers(&self, annotations: Option<&wire::Annotations>) -> bool {
        self.grant.covers(annotations.and_then(|it| it.labels.get(STACK_LABEL)).map(String::as_str))
    }

    fn covers_service(&self, id: &str) -> Option<bool> {
        Some(self.grant.covers(self.tables.service(&id.into())?.spec.annotations.stack()))
    }
}

impl Redact for stack::GetRevisionResponse {
    fn redact(&mut self, reader: &Reader<'_>) {
        if reader.is_viewer() {
            self.spec.hide();
        }
    }
}

/// Names the field of each answer that has one object or a list, and the method for these objects.
macro_rules! answers {
    (one { $($one:ty: $object:ident;)+ } many { $($many:ty: $list:ident by $method:ident;)+ }) => {
        $(impl Redact for $one {
            fn redact(&mut self, reader: &Reader<'_>) {
                self.$object.take_if(|object| !reader.$object(object));
            }
        })+
        $(impl Redact for $many {
            fn redact(&mut self, reader: &Reader<'_>) {
                self.$list.retain_mut(|object| reader.$method(object));
            }
        })+
    };
}

answers! {
    one {
        wire::GetServiceResponse: service;
        wire::GetTaskResponse: task;
        wire::GetClusterResponse: cluster;
        stack::RolloutResponse: stack;
        // The client chooses the id of a creation, and gets the existing object if that id is taken.
        wire::CreateServiceResponse: service;
        wire::CreateSecretResponse: secret;
        wire::CreateConfigResponse: config;
    }
    many {
        wire::ListServicesResponse: services by service;
        wire::ListTasksResponse: tasks by task;
        wire::ListClustersResponse: clusters by cluster;
        wire::ListSecretsResponse: secrets by secret;
        wire::ListConfigsResponse: configs by config;
        wire::SubscribeLogsMessage: messages by log_line;
        stack::ListStacksResponse: stacks by stack;
        image::ListResponse: images by image;
        local::ListEventsResponse: events by event;
    }
}
