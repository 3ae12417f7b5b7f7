use std::time::{Duration, UNIX_EPOCH};

use proptest::prelude::*;
use proto::model::{Autoscale, ScaleTarget, TaskSpec};
use proto::stats::Usage;

use super::*;
use crate::features::monitoring::stats::Sample;

const INTERVAL: Duration = Duration::from_secs(10);

/// A service that follows the planner's decisions at once.
struct Simulation {
    settings: Autoscale,
    task: TaskSpec,
    replicas: u64,
    pending: u64,
    is_updating: bool,
    is_complete: bool,
    samples: Vec<Sample>,
    scalings: Vec<Scaling>,
    now: SystemTime,
}

impl Simulation {
    fn new(targets: &str) -> Self {
        let (replicas, targets) = ("2..40".parse().unwrap(), ScaleTarget::parse_list(targets).unwrap());
        Self {
            settings: Autoscale { replicas, targets, down_delay: Autoscale::DEFAULT_DOWN_DELAY },
            task: TaskSpec::default(),
            replicas: 2,
            pending: 0,
            is_updating: false,
            is_complete: true,
            samples: Vec::new(),
            scalings: Vec::new(),
            now: UNIX_EPOCH,
        }
    }

    /// `None` stands for a missing sample. Returns the decision in words.
    fn step(&mut self, usage: Option<Usage>) -> String {
        self.now += INTERVAL;
        self.samples.extend(usage.map(|usage| {
            let mut sample = Sample::empty(self.now);
            sample.add((self.replicas - self.pending) as u32, usage);
            sample.is_complete = self.is_complete;
            sample
        }));
        let decision = plan(&Situation {
            settings: &self.settings,
            task: &self.task,
            replicas: self.replicas,
            running: self.replicas - self.pending,
            is_updating: self.is_updating,
            changed_at: self.scalings.last().map_or(UNIX_EPOCH, |last| last.at),
            samples: &self.samples,
            interval: INTERVAL,
            now: self.now,
        });
        if let Decision::Scale(scaling) = &decision {
            self.replicas = scaling.to;
            self.scalings.push(scaling.clone());
        }
        decision.to_string()
    }

    fn hold(&mut self, cpus: f32, samples: usize) -> String {
        (0..samples).fold(String::new(), |_, _| self.step(Some(Usage { cpus, ..Usage::default() })))
    }

    fn assert_calm(&self) {
        for [earlier, later] in self.scalings.array_windows() {
            let pause = if later.to < later.from { self.settings.down_delay } else { 3 * INTERVAL };
            assert!(earlier.at + pause <= later.at, "{earlier:?} and {later:?}");
        }
        assert!(self.scalings.iter().all(|scaling| self.settings.replicas.contains(scaling.to)));
    }
}

fn recording() -> impl Iterator<Item = Usage> {
    let lines = include_str!("build-server.txt").lines().filter(|line| !line.starts_with('#'));
    lines.flat_map(str::split_whitespace).map(|pair| {
        let (cpus, mib) = pair.split_once(',').unwrap();
        Usage {
            cpus: cpus.parse().unwrap(),
            memory_bytes: mib.parse::<f32>().unwrap() * 1_048_576.0,
            ..Usage::default()
        }
    })
}

#[test]
fn recorded_curves_are_followed_with_few_changes() {
    let needs: [fn(Usage) -> f32; 2] = [|it| it.cpus / 0.14, |it| it.memory_bytes / (300 << 20) as f32];
    for (target, need) in ["cpu=70%", "memory=300m"].into_iter().zip(needs) {
        let mut service = Simulation::new(target);
        service.task.reservations.nano_cpus = 200_000_000;
        let mut overloaded = 0;
        for usage in recording() {
            service.step(Some(usage));
            overloaded =
                if need(usage).min(40.0) > 1.1 * service.replicas as f32 { overloaded + 1 } else { 0 };
            assert!(overloaded < 15, "{target}: too few replicas for minutes: {:#?}", service.scalings);
        }
        service.assert_calm();
        let exact = Vec::from_iter(recording().map(|usage| need(usage).ceil())).chunk_by(f32::eq).count();
        assert!(
            service.scalings.len() * 2 < exact,
            "{target}: {exact} changes of the need, and {:#?}",
            service.scalings
        );
        assert!(
            service.scalings.iter().any(|scaling| scaling.to < scaling.from),
            "{target} never scales down"
        );
    }
}

#[test]
fn it_grows_in_steps_and_shrinks_after_the_delay() {
    let mut service = Simulation::new("cpu=50%");
    assert_eq!(service.hold(5.0, 3), "scales to 6: cpu at 250% per task (target 50%)");
    assert_eq!(service.hold(5.0, 3), "scales to 10: cpu at 83% per task (target 50%)");
    assert_eq!(service.hold(5.0, 50), "stays at 10: cpu at 50% per task (target 50%)");
    assert!(service.hold(2.0, 30).ends_with("it scales down when that has lasted for 5m"));
    assert_eq!(service.hold(2.0, 1), "scales to 4: cpu at 20% per task (target 50%), and no higher for 5m");
    assert!(service.hold(99.0, 30).ends_with("but 40 is the maximum"));
}

#[test]
fn spikes_change_nothing() {
    let mut service = Simulation::new("cpu=50%");
    for _ in 0..20 {
        service.hold(9.0, 2);
        service.hold(0.9, 1);
    }
    assert_eq!(service.scalings, []);
}

#[test]
fn the_most_demanding_target_decides() {
    let mut service = Simulation::new("cpu=50%,memory=50%,connections=10");
    service.task.limits.memory_bytes = 100;
    let mut hold = |usage| [(); 3].map(|()| service.step(Some(usage)))[2].clone();
    let usage = Usage { cpus: 1.5, memory_bytes: 200.0, connections: 20.0, ..Usage::default() };
    assert_eq!(hold(usage), "scales to 4: memory at 100% per task (target 50%)");
    assert_eq!(
        hold(Usage { connections: 60.0, ..usage }),
        "scales to 6: connections at 15/s per task (target 10/s)"
    );
}

#[test]
fn it_waits_for_data_for_updates_and_for_pending_tasks() {
    let running = || Simulation { replicas: 10, ..Simulation::new("cpu=50%") };
    for cpus in [0.0, 50.0] {
        assert!(
            Simulation { is_complete: false, ..running() }
                .hold(cpus, 99)
                .starts_with("stays at 10: it waits")
        );
        assert!(
            Simulation { is_updating: true, ..running() }
                .hold(cpus, 99)
                .starts_with("stays at 10: an update")
        );
    }
    assert!(
        Simulation { pending: 1, ..running() }.hold(50.0, 99).ends_with("but only 9 of the replicas run")
    );
    let mut silent = running();
    silent.hold(0.0, 20);
    (0..50).for_each(|_| drop(silent.step(None)));
    silent.hold(0.0, 20);
    assert_eq!(silent.scalings, [], "a gap does not count as a time of low load");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn after_any_load_a_steady_one_with_noise_causes_no_back_and_forth(
        before in prop::collection::vec((0.0..30_f32, 1..40_usize), 0..8),
        level in 0.0..25_f32,
        noise in prop::collection::vec(0.96..1.04_f32, 150),
    ) {
        let mut service = Simulation::new("cpu=50%");
        before.into_iter().for_each(|(cpus, samples)| drop(service.hold(cpus, samples)));
        service.hold(level, 40);
        let earlier = service.scalings.len();
        noise.into_iter().for_each(|factor| drop(service.hold(level * factor, 1)));
        service.assert_calm();
        let mut after_shrinking = service.scalings[earlier..].iter().skip_while(|it| it.to > it.from);
        prop_assert!(after_shrinking.all(|it| it.to < it.from), "{:#?}", service.scalings);
    }
}
