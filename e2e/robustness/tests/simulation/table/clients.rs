//! Creates and changes the service of one column, with each of the clients.

use docker_json::read::{self, Object};
use proto::wire::{CreateServiceRequest, ListServicesRequest, ServiceSpec, UpdateServiceRequest};
use robustness::Swarm as _;
use serde_json::{Value, json};
use tonic::Status;

use super::kind::{IMAGE_WITH_VOLUME, Kind, Mount};
use crate::session::Session;

/// It rules out the node on which the tasks begin.
const CONSTRAINT: &str = "node.hostname!=h2";
const GRACE_SECONDS: u64 = 2;
const NAMESPACE_LABEL: &str = "com.docker.stack.namespace";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// `swarmctl service create` and `update`
    Service,
    /// `swarmctl stack deploy`
    Stack,
    /// `docker stack deploy`. `docker service create` sends the same specs as `swarmctl`.
    Docker,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Variable,
    Constraint,
    VolumeName,
    ServiceName,
}

pub struct Workload {
    pub kind: Kind,
    client: Client,
    pub replicas: usize,
    /// The difference from the first spec.
    change: Option<Change>,
    pub was_refused: bool,
}

impl Workload {
    pub fn new(kind: Kind, client: Client, replicas: usize) -> Self {
        Self { kind, client, replicas, change: None, was_refused: false }
    }

    pub fn service(&self) -> String {
        format!("{}_{}", self.kind.name(), self.short_name())
    }

    pub fn create(&self, session: &mut Session) {
        let is_created = match self.client {
            Client::Service => session.run(&self.create_command(session)).is_success,
            Client::Stack => self.deploy(session),
            Client::Docker => self.send_as_docker(session),
        };
        assert!(is_created, "{} cannot be created", self.service());
    }

    pub fn change(&mut self, session: &mut Session, change: Change) {
        // `docker stack deploy --prune` removes the old service before it sends the new one.
        let is_pruned = self.client == Client::Docker && change == Change::ServiceName;
        if is_pruned {
            self.remove(session);
        }

        self.change = Some(change);
        let is_accepted = match self.client {
            Client::Service => session.run(&self.update_command(session, change)).is_success,
            Client::Stack => self.deploy(session),
            Client::Docker => self.send_as_docker(session),
        };
        if !is_accepted {
            self.change = None;
            self.was_refused = true;
            if is_pruned {
                self.create(session);
            }
        }
    }

    /// Takes the change back, unless it was refused.
    pub fn roll_back(&mut self, session: &mut Session) {
        if self.change.take().is_some() {
            session.ok(&self.command("rollback --detach"));
        }
    }

    pub fn remove(&self, session: &mut Session) {
        session.ok(&self.command(if self.client == Client::Stack { "rm --detach" } else { "rm" }));
    }

    fn command(&self, verb: &str) -> String {
        match self.client {
            Client::Stack => format!("stack {verb} {}", self.kind.name()),
            Client::Service | Client::Docker => format!("service {verb} {}", self.service()),
        }
    }

    fn has(&self, change: Change) -> bool {
        self.change == Some(change)
    }

    fn short_name(&self) -> &'static str {
        if self.has(Change::ServiceName) { "renamed" } else { "app" }
    }

    fn image<'a>(&self, session: &'a Session) -> &'a str {
        if self.kind == Kind::Image { IMAGE_WITH_VOLUME } else { session.swarm.image() }
    }

    fn mount(&self, session: &Session) -> Option<Mount> {
        self.kind.mount(&session.host_paths, self.has(Change::VolumeName))
    }

    fn variables(&self) -> Vec<&'static str> {
        Vec::from_iter(self.has(Change::Variable).then_some("VERSION=2"))
    }

    fn constraints(&self) -> Vec<&'static str> {
        Vec::from_iter(self.has(Change::Constraint).then_some(CONSTRAINT))
    }

    fn create_command(&self, session: &Session) -> String {
        let mount = self.mount_flag(session).map(|value| format!("--mount {value}")).unwrap_or_default();
        format!(
            "service create --detach --name {} --replicas {} --stop-grace-period {GRACE_SECONDS}s {mount} {}",
            self.service(),
            self.replicas,
            self.image(session)
        )
    }

    fn update_command(&self, session: &Session, change: Change) -> String {
        let flag = match change {
            Change::Variable => "--env-add VERSION=2".into(),
            Change::Constraint => format!("--constraint-add {CONSTRAINT}"),
            Change::VolumeName => format!("--mount-add {}", self.mount_flag(session).unwrap()),
            Change::ServiceName => unreachable!("no command renames a service"),
        };
        self.command(&format!("update --detach {flag}"))
    }

    fn mount_flag(&self, session: &Session) -> Option<String> {
        let mut fields = vec![format!("target={}", self.kind.target())];
        match self.mount(session)? {
            Mount::Named { name, driver, is_disposable } => {
                fields.push(format!("source={name}"));
                fields.extend(driver.map(|driver| format!("volume-driver={driver}")));
                fields.extend(is_disposable.then(|| "volume-label=swarmd.affinity=none".into()));
            }
            Mount::Unnamed => {}
            Mount::HostPath(path) => fields.push(format!("type=bind,source={}", path.display())),
        }
        Some(fields.join(","))
    }

    fn deploy(&self, session: &mut Session) -> bool {
        let target = self.kind.target();
        let mut volumes = json!({});
        let mount = self.mount(session).map(|mount| match mount {
            Mount::Named { name, driver, is_disposable } => {
                volumes["db"] = json!({ "name": name, "labels": volume_labels(is_disposable) });
                if let Some(driver) = driver {
                    volumes["db"]["driver"] = driver.into();
                }
                format!("db:{target}")
            }
            Mount::Unnamed => target.into(),
            Mount::HostPath(path) => format!("{}:{target}", path.display()),
        });
        let service = json!({
            "image": self.image(session),
            "environment": self.variables(),
            "volumes": Vec::from_iter(mount),
            "stop_grace_period": format!("{GRACE_SECONDS}s"),
            "deploy": { "replicas": self.replicas, "placement": { "constraints": self.constraints() } },
        });

        let project = json!({ "services": { self.short_name(): service }, "volumes": volumes });
        let file = session.file(&format!("{}.yaml", self.kind.name()), &project.to_string());
        session.run(&self.command(&format!("deploy --detach --prune -c {}", file.display()))).is_success
    }

    /// Creates the service, or updates it if it exists.
    fn send_as_docker(&self, session: &mut Session) -> bool {
        let json = self.docker_spec(session);
        let name = self.service();
        let is_own = |spec: &ServiceSpec| spec.annotations.as_ref().is_some_and(|own| own.name == name);

        let answer: Result<(), Status> = session.swarm.call(async |mut control| {
            let services = control.list_services(ListServicesRequest::default()).await?.into_inner().services;
            let existing = services.into_iter().find(|service| service.spec.as_ref().is_some_and(is_own));
            let current = existing.as_ref().and_then(|service| service.spec.clone()).unwrap_or_default();
            let spec = Some(read::service_spec(&Object::new(&json).unwrap(), &current).unwrap());

            let Some(service) = existing else {
                return control.create_service(CreateServiceRequest { spec }).await.map(drop);
            };
            let service_version = service.meta.and_then(|meta| meta.version);
            let request =
                UpdateServiceRequest { service_id: service.id, service_version, spec, ..Default::default() };
            control.update_service(request).await.map(drop)
        });

        session.note(format_args!("$ docker stack deploy {}", self.kind.name()));
        answer.inspect_err(|error| session.note(format_args!("    Error: {}", error.message()))).is_ok()
    }

    fn docker_spec(&self, session: &Session) -> Value {
        let stack = self.kind.name();
        let target = self.kind.target();
        let mount = self.mount(session).map(|mount| match mount {
            Mount::Named { name, driver, is_disposable } => {
                let mut labels = volume_labels(is_disposable);
                labels[NAMESPACE_LABEL] = stack.into();
                let options =
                    json!({ "Labels": labels, "DriverConfig": driver.map(|name| json!({ "Name": name })) });
                json!({ "Type": "volume", "Source": name, "Target": target, "VolumeOptions": options })
            }
            Mount::Unnamed => json!({ "Type": "volume", "Target": target }),
            Mount::HostPath(path) => json!({ "Type": "bind", "Source": path, "Target": target }),
        });

        json!({
            "Name": self.service(),
            "Labels": { NAMESPACE_LABEL: stack, "com.docker.stack.image": self.image(session) },
            "Mode": { "Replicated": { "Replicas": self.replicas } },
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": self.image(session),
                    "Labels": { NAMESPACE_LABEL: stack },
                    "Env": self.variables(),
                    "Mounts": Vec::from_iter(mount),
                    "StopGracePeriod": GRACE_SECONDS * 1_000_000_000,
                },
                "Placement": { "Constraints": self.constraints() },
            },
        })
    }
}

fn volume_labels(is_disposable: bool) -> Value {
    if is_disposable { json!({ "swarmd.affinity": "none" }) } else { json!({}) }
}
