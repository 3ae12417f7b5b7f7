//! The ways to change a service, as the commands that a user would run.

use e2e::Output;
use serde_json::{Map, Value, json};

use super::networks;
use super::rows::{self, Kind, ROWS, Row, Spelling, State};
use crate::stacks::Project;

pub const SWARMCTL: &str = "swarmctl";
pub const DOCKER: &str = "docker";

/// Defines `act PATH VALUE`, which presses a button of the dashboard.
const ACT: &str = r#"act() {
    curl -ksS --fail-with-body --noproxy '*' -X POST -H "Authorization: Bearer $(cat token)" \
        "https://192.168.77.11:2378/act/$1?value=$2"
}"#;

/// A text is the name of the client.
#[derive(Clone, Copy, Debug)]
pub enum Way {
    Flag,
    Label(&'static str),
    MisspelledLabel,
    OtherUpdate(&'static str),
    Scale(&'static str),
    Rollback(&'static str),
    DashboardScale,
    DashboardImage,
    DashboardRestart,
    DashboardRollback,
    Deploy(State, Spelling),
    DockerDeploy(State),
    FailedAtomicDeploy(State),
    StackRollback,
    DashboardStackRollback,
    Restore,
}

impl Way {
    /// Returns whether the way exists for the row. Otherwise, its service is not checked.
    pub fn applies_to(self, row: &Row) -> bool {
        match self {
            Self::Label(SWARMCTL) => row.label() != "swarmd.affinity",
            Self::DashboardScale => row.kind != Kind::Job,
            // Docker's client cannot change the clients of a port, only keep them.
            Self::Deploy(_, Spelling::Labels) | Self::DockerDeploy(State::Basic) => row.kind != Kind::Port,
            _ => true,
        }
    }

    /// The number of replicas after scaling. Idle services end with none, so that later deploys converge.
    pub fn replicas(self, row: &Row) -> u64 {
        match (self, row.kind) {
            (Self::Scale(SWARMCTL), _) => 3,
            (_, Kind::Job | Kind::Autoscaled) => 2,
            (_, Kind::Idle | Kind::Port | Kind::Volume) => 0,
        }
    }

    /// The state of the networks before, during and after the way. Docker's client never updates a network.
    pub const fn network_states(self, before: State) -> [State; 3] {
        match self {
            Self::Deploy(state, _) => [before, state, state],
            Self::FailedAtomicDeploy(state) => [before, state, before],
            Self::StackRollback | Self::DashboardStackRollback => [before, State::Basic, State::Basic],
            _ => [before; 3],
        }
    }

    /// The action and the target of the entry in the audit log.
    pub fn audited_as(self, row: &Row) -> Option<(&'static str, String)> {
        match self {
            Self::Deploy(..) | Self::FailedAtomicDeploy(_) => Some(("stack deploy", "shop".into())),
            Self::StackRollback | Self::DashboardStackRollback => Some(("stack rollback", "shop".into())),
            // These change nothing.
            Self::DashboardScale if row.kind == Kind::Autoscaled => None,
            Self::DockerDeploy(_) if row.kind == Kind::Port => None,
            Self::Restore => None,
            _ => Some(("service update", row.service())),
        }
    }

    /// Returns the output for each row. `services` is what `inspect` has printed for them.
    pub fn take(self, shop: &Project<'_>, services: &[Value]) -> Vec<Output> {
        let run = |script: &str| shop.sh(&format!("{ACT}\nexec 2>&1\n{script}"));

        match self.for_stack(shop) {
            Some(script) => vec![run(script); ROWS.len()],
            None => {
                ROWS.iter().zip(services).map(|(row, service)| run(&self.for_service(row, service))).collect()
            }
        }
    }

    /// Writes the file that the returned script needs.
    fn for_stack(self, shop: &Project<'_>) -> Option<&'static str> {
        let write = |project: Value| shop.write("compose.yaml", &format!("{project:#}"));

        Some(match self {
            Self::Deploy(state, spelling) => {
                write(project(state, spelling));
                "swarmctl stack deploy"
            }
            Self::DockerDeploy(state) => {
                write(project(state, Spelling::Labels));
                "docker stack deploy --detach --resolve-image changed -c compose.yaml shop"
            }
            Self::FailedAtomicDeploy(state) => {
                let mut project = project(state, Spelling::Section);
                project["services"]["broken"] = json!({
                    "image": "$IMG", "entrypoint": ["sh", "-c", "exit 3"], "deploy": { "mode": "replicated-job" },
                });
                write(project);
                "swarmctl stack deploy --atomic"
            }
            Self::StackRollback => "swarmctl stack rollback shop 1",
            Self::DashboardStackRollback => {
                "act stacks/shop/rollback 1
                 until swarmctl stack history shop | tail -1 | grep Deployed; do sleep 0.1; done"
            }
            Self::Restore => {
                "swarmctl swarm snapshot save --no-encryption snapshot
                 swarmctl swarm leave --force
                 swarmctl swarm snapshot restore --advertise-addr 192.168.77.11 snapshot"
            }
            _ => return None,
        })
    }

    fn for_service(self, row: &Row, service: &Value) -> String {
        let name = row.service();
        let update = |client: &str, flags: String| format!("{client} service update -d {flags} {name}");
        let act = |action: &str, value: &str| format!("act services/{}/{action} {value}", service["ID"]);

        match self {
            _ if !self.applies_to(row) => String::new(),
            Self::Flag => update(SWARMCTL, row.as_flags()),
            // Docker's rollback then has something to take back.
            Self::Label(DOCKER) if row.kind == Kind::Port => update(SWARMCTL, row.as_flags()),
            Self::Label(client) if row.kind == Kind::Volume => update(client, row.as_flags()),
            Self::MisspelledLabel if row.kind == Kind::Volume => {
                update(DOCKER, row.as_flags().replace("affinity", "affinity_"))
            }
            Self::Label(client) => update(client, format!("--label-add 'swarmd.{}={}'", row.name, row.value)),
            Self::MisspelledLabel => {
                update(DOCKER, format!("--label-add 'swarmd.{}_={}'", row.name, row.value))
            }
            Self::OtherUpdate(client) => update(client, format!("--env-add BY={client}")),
            Self::Scale(client) => format!("{client} service scale -d {name}={}", self.replicas(row)),
            Self::Rollback(client) => format!("{client} service rollback -d {name}"),
            Self::DashboardScale => {
                act("scale", service["Spec"]["Labels"]["swarmd.replicas"].as_str().unwrap_or("1"))
            }
            Self::DashboardImage => act("image", "${IMG%/*}/second:latest"),
            Self::DashboardRestart => act("restart", ""),
            Self::DashboardRollback => act("rollback", &service["Version"]["Index"].to_string()),
            _ => unreachable!("{self:?} changes the whole stack"),
        }
    }
}

fn project(state: State, spelling: Spelling) -> Value {
    let mut project = json!({
        "services": Map::from_iter(ROWS.iter().map(|row| (row.name.into(), row.as_compose(state, spelling)))),
        "secrets": { "key": { "external": true } },
        "configs": { "site": { "external": true } },
        "volumes": { "data": rows::volume(state, spelling) },
    });
    networks::add_to(&mut project, state, spelling);
    project
}
