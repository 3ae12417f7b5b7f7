//! A client that creates, reads, updates and removes services with a few names, and records the answers.
//!
//! It calls one manager, over its socket, with a deadline. The outcome of an unanswered call is recorded as
//! unknown. Some errors can only mean that nothing was changed, and are recognized by their code.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use proto::consistency::ASKED;
use proto::wire::control_client::ControlClient;
use proto::wire::{
    Annotations, ContainerSpec, CreateServiceRequest, ListServicesRequest, RemoveServiceRequest,
    ReplicatedService, Service, ServiceSpec, TaskSpec, UpdateServiceRequest, list_services_request,
    service_spec, task_spec,
};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use super::checker::Call;
use super::registers::{Operation, Value};

/// The time limit of a call. A write without an answer by then may still take effect.
const DEADLINE: Duration = Duration::from_secs(2);

/// The label that holds a service's value.
const LABEL: &str = "value";

/// The calls for each name.
pub type History = BTreeMap<String, Vec<Call<Operation>>>;

/// State that all clients share.
pub struct Shared {
    pub start: Instant,
    /// The number of the next write.
    pub writes: AtomicU32,
    /// The consistency that reads request.
    pub consistency: &'static str,
}

pub struct Client<'a> {
    number: usize,
    shared: &'a Shared,
    control: ControlClient<Channel>,
    /// Each service as this client saw it last.
    known: BTreeMap<String, (Service, Value)>,
    pub history: History,
    /// The last write got no answer.
    pub lost: bool,
}

/// The outcome of a call.
enum End<T> {
    Done(T),
    Refused(Code),
    Unknown,
}

fn end<T>(answer: Result<tonic::Response<T>, Status>) -> End<T> {
    match answer {
        Ok(answer) => End::Done(answer.into_inner()),
        // The manager has checked the request and refused it, so nothing was changed.
        Err(status) if matches!(status.code(), Code::AlreadyExists | Code::NotFound | Code::Aborted) => {
            End::Refused(status.code())
        }
        Err(_) => End::Unknown,
    }
}

fn value(service: &Service) -> Option<Value> {
    let label = service.spec.as_ref()?.annotations.as_ref()?.labels.get(LABEL)?;
    let (born, write) = label.split_once('.')?;
    Some(Value { born: born.parse().ok()?, write: write.parse().ok()? })
}

fn spec(name: &str, value: Value) -> ServiceSpec {
    let labels = [(LABEL.to_owned(), format!("{}.{}", value.born, value.write))].into();
    let container = ContainerSpec { image: "none.invalid/nothing".into(), ..Default::default() };
    let runtime = Some(task_spec::Runtime::Container(Box::new(container)));
    ServiceSpec {
        annotations: Some(Annotations { name: name.into(), labels }),
        task: Some(TaskSpec { runtime, ..Default::default() }),
        mode: Some(service_spec::Mode::Replicated(ReplicatedService { replicas: 0 })),
        ..Default::default()
    }
}

impl<'a> Client<'a> {
    /// Creates a client of the daemon at `socket`, which has the form `unix://<path>`.
    pub fn new(number: usize, socket: &str, shared: &'a Shared) -> Self {
        let control = ControlClient::new(Endpoint::try_from(socket.to_owned()).unwrap().connect_lazy());
        Self { number, shared, control, known: BTreeMap::new(), history: History::new(), lost: false }
    }

    fn number_of_a_write(&self) -> u32 {
        self.shared.writes.fetch_add(1, Ordering::Relaxed)
    }

    /// Records an operation that was called at `called`. Reads without an answer need not be recorded.
    fn record(&mut self, name: &str, called: Duration, is_known: bool, operation: Operation) {
        self.lost = !is_known;
        let returned = is_known.then(|| self.shared.start.elapsed());
        let call = Call { client: self.number, called, returned, operation };
        self.history.entry(name.to_owned()).or_default().push(call);
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(DEADLINE);
        request
    }

    /// Reads the service; returns whether there was an answer.
    pub async fn read(&mut self, name: &str) -> bool {
        let filters = list_services_request::Filters { names: vec![name.to_owned()], ..Default::default() };
        let mut request = self.request(ListServicesRequest { filters: Some(filters), page: None });
        if let Ok(consistency) = self.shared.consistency.parse() {
            request.metadata_mut().insert(ASKED, consistency);
        }
        let called = self.shared.start.elapsed();
        let answer = bounded(self.control.list_services(request)).await;
        let End::Done(list) = end(answer) else { return false };
        let found = list.services.into_iter().next().and_then(|service| Some((value(&service)?, service)));
        self.record(name, called, true, Operation::Read(found.as_ref().map(|(value, _)| *value)));
        match found {
            Some((value, service)) => drop(self.known.insert(name.to_owned(), (service, value))),
            None => drop(self.known.remove(name)),
        }
        true
    }

    pub async fn create(&mut self, name: &str) {
        let write = self.number_of_a_write();
        let spec = Some(spec(name, Value { born: write, write }));
        let request = self.request(CreateServiceRequest { spec });
        let called = self.shared.start.elapsed();
        let answer = bounded(Box::pin(self.control.create_service(request))).await;
        match end(answer) {
            End::Done(_) => self.record(name, called, true, Operation::Create(write)),
            End::Refused(_) => self.record(name, called, true, Operation::CreateRefused),
            End::Unknown => self.record(name, called, false, Operation::Create(write)),
        }
    }

    /// Updates the service from the version that this client saw last.
    pub async fn update(&mut self, name: &str) {
        let Some((service, from)) = self.known.get(name).cloned() else { return };
        let write = self.number_of_a_write();
        let request = self.request(UpdateServiceRequest {
            service_id: service.id,
            service_version: service.meta.and_then(|meta| meta.version),
            spec: Some(spec(name, Value { write, ..from })),
            ..Default::default()
        });
        let called = self.shared.start.elapsed();
        let answer = bounded(Box::pin(self.control.update_service(request))).await;
        let update = Operation::Update { from, write };
        match end(answer) {
            End::Done(_) => self.record(name, called, true, update),
            // Managers write into a service as well, so its version can change without its value.
            End::Refused(Code::Aborted) => {}
            End::Refused(_) => self.record(name, called, true, Operation::UpdateRefused(from)),
            End::Unknown => self.record(name, called, false, update),
        }
    }

    pub async fn remove(&mut self, name: &str) {
        let Some((service, Value { born, .. })) = self.known.remove(name) else { return };
        let request = self.request(RemoveServiceRequest { service_id: service.id });
        let called = self.shared.start.elapsed();
        let answer = bounded(self.control.remove_service(request)).await;
        match end(answer) {
            End::Done(_) => self.record(name, called, true, Operation::Remove { born }),
            // The manager gave up after 32 conflicts, so nothing was changed.
            End::Refused(Code::Aborted) => {}
            End::Refused(_) => self.record(name, called, true, Operation::RemoveRefused { born }),
            End::Unknown => self.record(name, called, false, Operation::Remove { born }),
        }
    }
}

/// Limits the time of a call: a suspended daemon does not answer at all.
async fn bounded<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("no answer");
    tokio::time::timeout(DEADLINE, call).await.map_err(late)?
}
