//! Removes from an answer what a token may not see: the objects of other stacks, and values that may be passwords.
//!
//! An operator gets complete specs, since an update sends the whole spec back.

use prost::bytes::Bytes;
use proto::model::{AccessRole, Grant, STACK_LABEL};
use proto::wire::task_spec::Runtime;
use proto::{Payload, local, stack, wire};
use raft_store::Tables;

const HIDDEN: &str = "[hidden]";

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
        let specs = service.spec.iter_mut().chain(service.previous_spec.as_deref_mut());
        specs.filter(|_| self.is_viewer()).flat_map(|spec| &mut spec.task).for_each(hide_values);
        self.covers(service.spec.as_ref().and_then(|spec| spec.annotations.as_ref()))
    }

    fn task(&self, task: &mut wire::Task) -> bool {
        if self.is_viewer() {
            task.spec.iter_mut().for_each(hide_values);
            task.log_driver.iter_mut().for_each(hide_options);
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

    fn stack(&self, stack: &stack::Stack) -> bool {
        self.grant.covers(Some(&stack.name))
    }

    /// A join token would make its holder a manager.
    fn cluster(&self, cluster: &mut wire::Cluster) -> bool {
        cluster.root_ca.iter_mut().for_each(|root| root.join_tokens = None);
        let defaults = cluster.spec.iter_mut().flat_map(|spec| &mut spec.task_defaults);
        defaults.flat_map(|defaults| &mut defaults.log_driver).for_each(hide_options);
        true
    }

    /// The attributes of a line may be environment variables.
    fn log_line(&self, line: &mut wire::LogMessage) -> bool {
        line.attrs.retain(|_| !self.is_viewer());
        true
    }

    fn event(&self, event: &local::Event) -> bool {
        let service = event.attributes.get("serviceid").unwrap_or(&event.id);
        self.covers_service(service).unwrap_or(self.grant.stack.is_none())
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

fn hide_values(task: &mut wire::TaskSpec) {
    task.log_driver.iter_mut().for_each(hide_options);
    let Some(Runtime::Container(container)) = &mut task.runtime else { return };
    container.pull_options = None;
    for entry in &mut container.env {
        if let Some((name, _)) = entry.split_once('=') {
            *entry = format!("{name}={HIDDEN}");
        }
    }
    let volumes = container.mounts.iter_mut().flat_map(|mount| &mut mount.volume_options);
    volumes.flat_map(|volume| &mut volume.driver_config).for_each(hide_options);
}

fn hide_options(driver: &mut wire::Driver) {
    driver.options.values_mut().for_each(|value| *value = HIDDEN.into());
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
        local::ListEventsResponse: events by event;
    }
}
