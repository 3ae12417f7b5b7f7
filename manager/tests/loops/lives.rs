//! Thousands of random lives of a project, on the planners alone. `machines` simulates the disks, and checks the first three
//! rules of `docs/internals/volumes.md` whenever a task starts. This file checks the fourth.

mod machines;
mod plans;
mod project;

use manager::features::stacks::{self, Options, Outcome, Premises, Rollouts};
use manager::features::volumes::Records;
use proto::model::*;
use proto::volume::planned::State;
use raft_store::{Actor, Transaction};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::advance;

use self::machines::{MACHINES, Machines};
use self::project::{Project, STACK};
use crate::support::*;

const STEPS: usize = 8;
const LIVES_OF_TEST: u64 = 500;

#[derive(Clone, Copy, Debug)]
enum Step {
    ChangeVariable,
    RenameService { prune: bool },
    RenameVolume,
    SwitchName,
    SwitchBackup,
    Constrain(Option<usize>),
    RollBack,
    Remove,
    Crash,
    Drain(usize),
    CutOff(usize),
    Repair,
    Rejoin { machine: usize, is_removed: bool },
    Restore(usize),
}

struct Life {
    world: World,
    machines: Machines,
    project: Project,
}

/// The steps so far, which are printed if the life fails.
struct History(String);

impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.0);
        }
    }
}

impl Step {
    fn choose(random: &mut StdRng) -> Self {
        let machine = random.random_range(0..MACHINES);
        let steps = [
            Self::ChangeVariable,
            Self::ChangeVariable,
            Self::RenameService { prune: random.random() },
            Self::RenameVolume,
            Self::SwitchName,
            Self::SwitchBackup,
            Self::Constrain(random.random::<bool>().then_some(machine)),
            Self::RollBack,
            Self::Remove,
            Self::Crash,
            Self::Drain(machine),
            Self::CutOff(machine),
            Self::Repair,
            Self::Rejoin { machine, is_removed: random.random() },
            Self::Restore(machine),
        ];
        steps[random.random_range(0..steps.len())]
    }
}

impl Life {
    /// Deploys the project on new machines.
    async fn of(project: Project) -> Self {
        let world = World::with_nodes(0).await;
        let machines = Machines::join(&world).await;
        let mut life = Self { world, machines, project };
        assert!(life.deploy(false).await);
        life.come_to_rest().await;
        life
    }

    async fn take(&mut self, step: Step) {
        let Self { world, machines, project } = self;
        match step {
            Step::ChangeVariable => project.version += 1,
            Step::RenameService { .. } => project.is_renamed ^= true,
            Step::RenameVolume => project.has_other_volume ^= true,
            Step::SwitchName => project.names_unnamed_volume ^= true,
            Step::SwitchBackup => project.has_backup ^= true,
            Step::Constrain(machine) => project.machine = machine,
            Step::RollBack => return self.roll_back().await,
            Step::Remove => return world.write(|tx| drop(stacks::remove(tx, STACK))).await,
            Step::Crash => return machines.crash(world).await,
            Step::Drain(machine) => return machines.drain(world, machine).await,
            Step::CutOff(machine) => return machines.cut_off(world, machine).await,
            Step::Repair => return machines.repair(world).await,
            Step::Rejoin { machine, is_removed } => return machines.rejoin(world, machine, is_removed).await,
            Step::Restore(machine) => return machines.restore(world, machine).await,
        }
        let prune = !matches!(step, Step::RenameService { prune: false });
        self.deploy(prune).await;
    }

    /// Returns false if the managers refuse.
    async fn deploy(&self, prune: bool) -> bool {
        let spec = self.project.spec();
        let premises = self.premises(&spec);
        let options = Options { prune, ..Options::default() };
        let Some(outcome) =
            self.begin(|tx| stacks::deploy(tx, STACK, &spec, &[], options, &premises).ok()).await
        else {
            return false;
        };

        for (name, is_mounted) in self.project.places() {
            let line = outcome.volumes.iter().find(|line| line.subject.ends_with(name));
            let state = line.map(|line| line.state());
            match (self.machines.has_rows(name), is_mounted) {
                (true, true) => assert_eq!(state, Some(State::Found), "{name}: {:?}", outcome.volumes),
                (true, false) => assert_eq!(state, Some(State::LeftBehind), "{name}: {:?}", outcome.volumes),
                // A host path has no line while no node can be asked about it.
                (false, true) => {
                    assert!(state.is_some() || name.starts_with('/'), "{name}: {:?}", outcome.volumes);
                }
                (false, false) => {}
            }
        }
        true
    }

    async fn roll_back(&self) {
        let view = self.world.store.view();
        let earlier = view
            .stacks()
            .by_name(STACK)
            .and_then(|stack| stack.deployed_revisions().find(|it| *it < stack.revision()));
        if let Some(number) = earlier {
            self.begin(|tx| stacks::roll_back(tx, STACK, number, &Premises::default()).ok()).await;
        }
    }

    fn premises(&self, spec: &StackSpec) -> Premises {
        let view = self.world.store.view();
        let questions =
            stacks::volumes::questions(&view, STACK, spec, &Premises::default(), &Default::default());
        // The user confirms each loss, so that the lives reach what follows it.
        let places = self.project.places().map(|(name, _)| name.to_owned());
        let left_data = places.into_iter().chain([project::unnamed_volume().to_string()]).collect();
        Premises { survey: self.machines.answer(&view, &questions), left_data, ..Premises::default() }
    }

    /// A refusal writes nothing.
    async fn begin(
        &self,
        rollout: impl Fn(&mut Transaction) -> Option<Outcome> + Send + Sync,
    ) -> Option<Outcome> {
        self.world.store.update(&Actor::System, |tx| rollout(tx).ok_or(std::fmt::Error)).await.ok()
    }

    /// Returns whether anything has happened.
    async fn tick(&mut self) -> bool {
        let planned = self.world.step(&Rollouts).await + self.world.step(&Records).await;
        let has_planned = self.world.plan_all().await || planned > 0;
        let has_worked = self.machines.work(&self.world).await;
        advance(SECOND).await;
        has_planned || has_worked
    }

    async fn come_to_rest(&mut self) {
        for _ in 0..100 {
            if !self.tick().await {
                return;
            }
        }
        panic!("the swarm does not come to rest");
    }

    /// Lets the time pass for which a rollout waits for tasks.
    async fn end_rollout(&mut self) {
        for _ in 0..3 {
            self.come_to_rest().await;
            advance(30 * SECOND).await;
        }
    }

    /// With all machines back, a deploy either gives the tasks what the project says, or says what keeps them waiting.
    async fn check_end(&mut self) {
        self.machines.repair(&self.world).await;
        self.come_to_rest().await;
        if !self.deploy(true).await {
            return;
        }
        self.end_rollout().await;

        let view = self.world.store.view();
        let rollout = &view.stacks().by_name(STACK).unwrap().rollout;
        if rollout.state != RolloutState::Deployed {
            let reasons = Vec::from_iter(rollout.failures().map(|failure| &failure.reason));
            return assert!(
                reasons.iter().any(|reason| reason.contains("swarmctl volume release")),
                "{rollout:#?}"
            );
        }
        for wanted in self.project.spec().services {
            let service = view.services().by_name(wanted.name()).unwrap();
            let live = view.tasks().by_service(&service.id).filter(|task| task.desired == TaskState::Running);
            let running = live.filter(|task| task.status.state == TaskState::Running);
            let mounts = Vec::from_iter(running.map(|task| &task.spec.container.mounts));
            assert_eq!(mounts, [&wanted.spec.task.container.mounts], "{}", wanted.name());
        }
    }
}

async fn live(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let project = Project::choose(&mut random);
    let mut history = History(format!("seed {seed}: {project:?}"));
    let mut life = Life::of(project).await;

    for _ in 0..STEPS {
        let step = Step::choose(&mut random);
        history.0.push_str(&format!("\n  {step:?}"));
        life.take(step).await;
        // Half of the steps come while the one before is still under way.
        if random.random() {
            life.come_to_rest().await;
        }
        for _ in 0..random.random_range(0..3) {
            life.tick().await;
        }
    }
    life.check_end().await;
}

macro_rules! lives {
    ($($name:ident: $batch:literal,)+) => {$(
        #[tokio::test(start_paused = true)]
        async fn $name() {
            for seed in $batch * LIVES_OF_TEST..($batch + 1) * LIVES_OF_TEST {
                live(seed).await;
            }
        }
    )+};
}

mod slow {
    use super::*;

    lives! {
        the_first_lives_lose_no_data: 0,
        the_second_lives_lose_no_data: 1,
        the_third_lives_lose_no_data: 2,
        the_fourth_lives_lose_no_data: 3,
    }
}
