//! Services and tasks for the tests of waiting.

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{
    Annotations, ContainerStatus, Endpoint, Meta, Mode, RestartCondition, RestartPolicy, Service,
    ServiceSpec, Slot, Task, TaskSpec, TaskState, TaskStatus, UpdateState, UpdateStatus,
};

pub fn service(condition: RestartCondition, mode: Mode) -> Service {
    let restart = RestartPolicy { condition, ..RestartPolicy::default() };
    let spec = ServiceSpec {
        annotations: Annotations { name: "job".into(), ..Annotations::default() },
        task: Arc::new(TaskSpec { restart, ..TaskSpec::default() }),
        mode,
        ..Default::default()
    };
    Service {
        id: "s1".into(),
        meta: Meta::default(),
        spec: Arc::new(spec),
        spec_version: 1,
        previous_spec: None,
        endpoint: Endpoint::default(),
        update_status: None,
        job_status: None,
        rebalance_status: None,
        kept_attachments: Vec::new(),
        scalings: Vec::new(),
        stopped_at: None,
        one_off: None,
        spec_written_after: 0,
    }
}

pub fn task(service: &Service, slot: u64, state: TaskState, exit_code: i32) -> Task {
    let mut status = TaskStatus::new(state, "", SystemTime::UNIX_EPOCH);
    let pid = i32::from(state == TaskState::Running);
    status.container = Some(ContainerStatus { pid, exit_code, ..ContainerStatus::default() });
    status.err = if exit_code == 0 { String::new() } else { format!("task: non-zero exit ({exit_code})") };
    Task {
        id: format!("t{slot}").into(),
        meta: Meta::default(),
        spec: service.spec.task.clone(),
        spec_version: 1,
        service: service.id.clone(),
        slot: Slot(slot),
        node: Some("n1".into()),
        annotations: Annotations { name: format!("job.{slot}"), ..Annotations::default() },
        service_annotations: Annotations::default(),
        status,
        desired: if state.is_terminal() { TaskState::Shutdown } else { TaskState::Running },
        attachments: Vec::new(),
        endpoint: None,
        log_driver: None,
        generic_resources: Default::default(),
        job_iteration: 0,
        namespace_owner: None,
        swarm_image: None,
        healthy_dependencies: Vec::new(),
    }
}

pub fn with_status(service: &Service, state: UpdateState, message: &str) -> Service {
    let status = UpdateStatus { state, message: message.into(), ..UpdateStatus::default() };
    Service { update_status: Some(Box::new(status)), ..service.clone() }
}

/// The service after an update that replaces its tasks.
pub fn updated(service: &Service) -> Service {
    let force_update = service.spec.task.force_update + 1;
    let task = Arc::new(TaskSpec { force_update, ..TaskSpec::clone(&service.spec.task) });
    let spec = Arc::new(ServiceSpec { task, ..ServiceSpec::clone(&service.spec) });
    Service { spec, spec_version: service.spec_version + 1, update_status: None, ..service.clone() }
}
