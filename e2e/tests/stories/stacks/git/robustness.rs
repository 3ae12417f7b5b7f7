//! Mixes pushes of all kinds with faults, in a random order.
//!
//! Invariants: the stack ends on the newest commit, and no commit is deployed twice unless a person has asked for it.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use e2e::Lab;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{Followed, WEB};
use crate::data::robustness::host_seeds;

const ROUNDS: usize = 4;
const STEPS_IN_A_ROUND: usize = 8;

#[derive(Clone, Copy, Debug)]
enum Step {
    Push,
    ForcePush,
    PushCrash,
    PushTypo,
    ServerOutage,
    ManagerCrash,
}

impl Step {
    const ALL: [Self; 6] = [
        Self::Push,
        Self::ForcePush,
        Self::PushCrash,
        Self::PushTypo,
        Self::ServerOutage,
        Self::ManagerCrash,
    ];
}

#[test]
#[ignore = "make robustness"]
fn a_stack_ends_on_the_newest_commit_whatever_came_before() {
    for seed in host_seeds() {
        let lab = Lab::swarm("pushes", 3, 0);
        let mut stack = Followed::start(&lab, "shop", WEB);
        let mut random = StdRng::seed_from_u64(seed);

        for round in 0..ROUNDS {
            for number in 0..STEPS_IN_A_ROUND {
                let step = Step::ALL[random.random_range(..Step::ALL.len())];
                println!("Seed {seed}, round {round}: {step:?}");
                take(&mut stack, step, &format!("{round}.{number}"), &mut random);
            }

            stack.wait_commit(&stack.push_version(format!("last-{round}")), "deployed");
            lab.host(1).wait_running("shop_web", 1);
            assert_eq!(stack.version(), format!("last-{round}"), "seed {seed}");
            assert_each_commit_was_tried_once(&stack);
        }
    }
}

/// The pause is a part of the history: the next step meets the managers wherever they have got.
fn take(stack: &mut Followed<'_>, step: Step, version: &str, random: &mut StdRng) {
    let pause = Duration::from_millis(random.random_range(0..4000));
    let project = WEB.replace("N=1", &format!("N={version}"));

    match step {
        Step::Push | Step::ForcePush => stack.set(&project),
        Step::PushCrash => stack.set(&project.replace("serve", "'false'")),
        Step::PushTypo => stack.set(&project.replace("command", "comand")),
        Step::ServerOutage => {
            stack.git.stop_server();
            thread::sleep(pause);
            return stack.git.start_server();
        }
        Step::ManagerCrash => {
            let manager = stack.lab.host(random.random_range(1..=3));
            manager.kill();
            thread::sleep(pause);
            return manager.start();
        }
    }

    if matches!(step, Step::ForcePush) {
        stack.git.force_push()
    } else {
        stack.git.push()
    };
    thread::sleep(pause);
}

fn assert_each_commit_was_tried_once(stack: &Followed<'_>) {
    let history = stack.sh("swarmctl stack history --format '{{.Description}} {{.Commit}}' shop").ok();
    let deploys = Vec::from_iter(history.lines().filter(|line| line.starts_with("deploy")));
    assert_eq!(BTreeSet::from_iter(&deploys).len(), deploys.len(), "{history}");
}
