//! Takes both sides through a life, step by step, and reports all faults at its end.

use std::fs;
use std::time::{Duration, Instant};

use e2e::docker::Daemon;
use e2e::{Host, Lab, Output, TIMEOUT, wait};

use super::life::{Action, Folders, Life, Step};
use super::side::{Containers, PROJECT, Side};
use super::verdict::{self, Mismatch, Mismatches};
use super::view::{self, Facts};

const PRELUDE: &str = "x-quick: &quick
  {image: $IMG, restart: always, stop_grace_period: 0s, deploy: {update_config: {monitor: 1s}}}";

/// The time in which the sides must agree after a step. Other nodes learn of a task a moment after it runs.
const SETTLING: Duration = Duration::from_secs(15);

pub fn compare(life: &Life) {
    let mut lab = Lab::swarm_with_own_folders(life.name, 1, 2);
    lab.add_host();
    publish_images(&lab, "1");
    let manager = lab.host(1);
    let single = lab.host(4);

    let dockerd = Daemon::start_for_compose(single);
    write_project(manager, life);
    write_project(single, life);

    let mut comparison = Comparison {
        lab: &lab,
        folders: life.folders,
        compose: Side::Compose { dockerd: &dockerd },
        stack: Side::Stack { manager, folders: life.folders },
        last: Observation::default(),
    };
    let mut report = String::new();
    for step in &life.steps {
        for fault in comparison.take(step) {
            println!("  {fault}");
            report += &format!("\n{}: {fault}", step.name);
        }
    }

    assert!(report.is_empty(), "the stack differs from Compose:{report}");
}

fn publish_images(lab: &Lab, version: &str) {
    for name in ["api", "db", "proxy"] {
        lab.publish_web(name, version);
    }
}

fn write_project(host: &Host, life: &Life) {
    let directory = host.srv().join(PROJECT);
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("compose.yaml"), format!("{PRELUDE}{}\n", life.compose)).unwrap();
}

struct Comparison<'a> {
    lab: &'a Lab,
    folders: Folders,
    compose: Side<'a>,
    stack: Side<'a>,
    last: Observation,
}

/// The outputs of a step's deploys, if it has any.
struct Deploys {
    compose: Option<Output>,
    stack: Option<Output>,
}

/// Both sides after a step.
#[derive(Default)]
struct Observation {
    compose_containers: Containers,
    stack_containers: Containers,
    compose_state: Facts,
    in_events: Mismatches,
    in_state: Mismatches,
}

impl Comparison<'_> {
    /// Takes a step on both sides, and returns the faults.
    fn take(&mut self, step: &Step) -> Vec<String> {
        println!("step: {}", step.name);
        let deploys = self.apply(step.action);

        let applicable = step.expected.iter().filter(|expected| self.folders.has(expected.difference));
        let expected = Mismatches::from_iter(applicable.map(Mismatch::from));

        let deadline = Instant::now() + SETTLING;
        let (now, faults) = wait("the sides to agree", 2 * TIMEOUT, || {
            let now = self.observe(&deploys);
            let faults = verdict::faults(&(&now.in_events | &now.in_state), &expected, &self.last.in_state);
            if faults.is_empty() || Instant::now() > deadline {
                Ok((now, faults))
            } else {
                Err(faults.join("\n"))
            }
        });

        self.assert_effect(step, &now);
        self.last = now;
        faults
    }

    fn apply(&self, action: Action) -> Deploys {
        if let Action::MoveTags = action {
            publish_images(self.lab, "2");
        }

        let deploys = std::thread::scope(|scope| {
            let compose = scope.spawn(|| self.compose.apply(action));
            let stack = self.stack.apply(action);
            Deploys { compose: compose.join().unwrap(), stack }
        });

        if let Some(output) = &deploys.compose {
            assert!(output.succeeded(), "{output}");
        }
        if let Some(output) = &deploys.stack {
            println!("{}{}", output.stdout, output.stderr);
        }
        deploys
    }

    fn observe(&self, deploys: &Deploys) -> Observation {
        let compose_containers = self.compose.containers();
        let stack_containers = self.stack.containers();

        let compose_events =
            view::events(deploys.compose.as_ref(), &self.last.compose_containers, &compose_containers);
        let stack_events =
            view::events(deploys.stack.as_ref(), &self.last.stack_containers, &stack_containers);

        // A container that only one side has is one mismatch, not one for each of its files.
        let compose_state = view::state(&self.compose, &also_in(&compose_containers, &stack_containers));
        let stack_state = view::state(&self.stack, &also_in(&stack_containers, &compose_containers));

        Observation {
            in_events: verdict::mismatches(&compose_events, &stack_events),
            in_state: verdict::mismatches(&compose_state, &stack_state),
            compose_containers,
            stack_containers,
            compose_state,
        }
    }

    /// The sides would also agree on a step that misses its target, such as an edit whose pattern matches nothing.
    fn assert_effect(&self, step: &Step, now: &Observation) {
        let containers_changed = now.compose_containers != self.last.compose_containers;
        let state_changed = now.compose_state != self.last.compose_state;

        match step.action {
            Action::EditWithoutEffect(_) => assert!(!containers_changed, "{}: Compose has acted", step.name),
            _ => assert!(
                containers_changed || state_changed,
                "{}: nothing has changed under Compose",
                step.name
            ),
        }
    }
}

fn also_in(containers: &Containers, others: &Containers) -> Containers {
    let mut common = containers.clone();
    common.retain(|name, _| others.contains_key(name));
    common
}
