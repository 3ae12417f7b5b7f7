//! Runs the project on one side of the comparison: under Compose, or as a stack.

use std::collections::BTreeMap;

use e2e::docker::Daemon;
use e2e::{Host, Output, TIMEOUT, TaskProcess, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::life::{Action, Folders};

/// The name of the project, and of its directory in `/srv`.
pub const PROJECT: &str = "shop";

/// The processes of the running containers, by names such as `web.1`.
pub type Containers = BTreeMap<String, TaskProcess>;

pub enum Side<'a> {
    Compose { dockerd: &'a Daemon<'a> },
    Stack { manager: &'a Host, folders: Folders },
}

/// What a deploy does with the services that have left the project.
#[derive(Clone, Copy)]
enum Orphans {
    Keep,
    Remove,
}

impl Side<'_> {
    /// Runs a script in the project's directory.
    pub fn sh(&self, script: &str) -> Output {
        let script = format!("cd /srv/{PROJECT}; export REGISTRY=${{IMG%/*}}\n{script}");
        match self {
            Self::Compose { dockerd } => dockerd.sh(&script),
            Self::Stack { manager, .. } => manager.sh(&script),
        }
    }

    /// Returns the output of the deploy, if the action has one.
    pub fn apply(&self, action: Action) -> Option<Output> {
        match action {
            Action::Edit(script) | Action::EditWithoutEffect(script) => {
                self.sh(script).ok();
                Some(self.deploy(Orphans::Keep))
            }
            Action::EditAndPrune(script) => {
                self.sh(script).ok();
                Some(self.deploy(Orphans::Remove))
            }
            Action::Write { service, script } => {
                self.write(service, script);
                None
            }
            Action::Crash(container) => {
                self.crash(container);
                None
            }
            Action::MoveTags => Some(self.deploy(Orphans::Keep)),
            Action::Scale(count) => {
                self.scale(count);
                None
            }
            Action::RemoveAndDeploy => {
                self.remove();
                Some(self.deploy(Orphans::Keep))
            }
        }
    }

    fn deploy(&self, orphans: Orphans) -> Output {
        let command = match self {
            Self::Compose { .. } => "docker-compose up --detach",
            // The stack must remember the choice, so only its first deploy has the flag.
            Self::Stack { folders: Folders::InPlace, .. } if self.containers().is_empty() => {
                "swarmctl stack deploy --in-place"
            }
            Self::Stack { .. } => "swarmctl stack deploy",
        };
        let flag = match (orphans, self) {
            (Orphans::Keep, _) => "",
            (Orphans::Remove, Self::Compose { .. }) => "--remove-orphans",
            (Orphans::Remove, Self::Stack { .. }) => "--prune",
        };

        self.sh(&format!("{command} {flag}"))
    }

    fn scale(&self, count: &str) {
        let command = match self {
            Self::Compose { .. } => format!("docker-compose scale --no-deps {count}"),
            Self::Stack { .. } => format!("swarmctl service scale {PROJECT}_{count}"),
        };
        self.sh(&command).ok();
    }

    fn remove(&self) {
        let command = match self {
            Self::Compose { .. } => "docker-compose down".to_owned(),
            Self::Stack { .. } => format!("swarmctl stack rm {PROJECT}"),
        };
        self.sh(&command).ok();

        wait("the containers to end", TIMEOUT, || {
            let left = self.containers();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        });
    }

    /// The script finds the name of its container in `$CONTAINER`.
    fn write(&self, service: &str, script: &str) {
        let mut containers = self.containers();
        containers.retain(|name, _| service_of(name) == service);
        assert!(!containers.is_empty(), "no container of {service} runs");

        for (name, process) in containers {
            process.sh(&format!("CONTAINER={name}; umask 022\n{script}")).ok();
        }
    }

    fn crash(&self, container: &str) {
        let killed = self.containers()[container];
        kill(Pid::from_raw(killed.pid), Signal::SIGKILL).unwrap();

        wait(&format!("{container} to run again"), TIMEOUT, || match self.containers().get(container) {
            Some(process) if *process != killed => Ok(()),
            found => Err(format!("its process is {found:?}")),
        });
    }

    pub fn containers(&self) -> Containers {
        match self {
            Self::Compose { dockerd } => containers_of_compose(dockerd),
            Self::Stack { manager, .. } => tasks_of_stack(manager),
        }
    }
}

pub fn service_of(container: &str) -> &str {
    container.split_once('.').map_or(container, |(service, _)| service)
}

fn containers_of_compose(dockerd: &Daemon<'_>) -> Containers {
    let inspected = dockerd.sh("docker ps --quiet | xargs --no-run-if-empty docker inspect").objects();

    let containers = inspected.iter().filter_map(|container| {
        let labels = &container["Config"]["Labels"];
        let service = labels["com.docker.compose.service"].as_str()?;
        let number = labels["com.docker.compose.container-number"].as_str()?;
        Some((format!("{service}.{number}"), process(&container["State"]["Pid"])?))
    });
    containers.collect()
}

fn tasks_of_stack(manager: &Host) -> Containers {
    // A task that should have ended counts too, for as long as it runs.
    let running = manager.all_tasks().into_iter().filter(|task| task.current_state.starts_with("Running"));

    let tasks = running.filter_map(|task| {
        let name = task.name.strip_prefix(&format!("{PROJECT}_"))?;
        let inspected = manager.sh(&format!("swarmctl task inspect --format json {}", task.id));
        // The task may have been removed since it was listed.
        let inspected = inspected.succeeded().then(|| inspected.objects())?;
        Some((name.to_owned(), process(&inspected[0]["Status"]["ContainerStatus"]["PID"])?))
    });
    tasks.collect()
}

/// A container that has just ended has the process id 0, or none.
fn process(pid: &serde_json::Value) -> Option<TaskProcess> {
    let pid = i32::try_from(pid.as_i64()?).ok()?;
    (pid > 0).then_some(TaskProcess { pid })
}
