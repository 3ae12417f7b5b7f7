//! Runs the protocol on simulated machines. A seed determines the whole run.

mod grantors;
mod machine;
mod world;
mod writer;

use std::ops::Range;
use std::time::Duration;

use machine::Party::{Managers, Standby, Writer};
use machine::{LEASE, Rule};
use world::Fault::{
    self, Cut, Delay, DeposeLeader, FailWrites, Freeze, Isolate, Kill, PowerOff, Reconnect, Recover, Stop,
};
use world::{PARTIES, World};

/// The managers wait this long for a silent daemon whose machine answers pings.
const PATIENCE_WITH_PINGS: Duration = Duration::from_secs(60);

/// `make sim` sets the variable to `<first>..<end>`.
fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(range) = std::env::var("SWARMD_SIM_SEEDS") else { return default };
    let (first, end) = range.split_once("..").expect("a range");
    first.parse().expect("a number")..end.parse().expect("a number")
}

/// Injects these faults and their repairs in a random order.
fn chaos(mut world: World, faults: &[Fault]) -> World {
    let faults = [faults, &[Reconnect], &PARTIES.map(Recover)].concat();
    for _ in 0..30 {
        let fault = world.choose(&faults);
        world.inject(fault);

        let limit = world.choose(&[LEASE / 10, LEASE / 2, 3 * LEASE]);
        let pause = world.random_time(limit);
        world.run(pause);
    }
    heal(&mut world);
    world
}

fn random_fault(world: &mut World) -> Fault {
    let party = world.choose(&[Writer, Writer, Standby, Managers]);
    let other = world.choose(&Vec::from_iter(PARTIES.into_iter().filter(|other| *other != party)));
    let of_network = [Cut(party, other), Delay(party, other), Isolate(party), DeposeLeader];
    let of_machine = [Freeze(party), Kill(party), Stop(party), PowerOff(party), FailWrites(party)];
    world.choose(&[&of_network[..], &of_machine].concat())
}

fn heal(world: &mut World) {
    world.inject(Reconnect);
    PARTIES.into_iter().for_each(|party| world.inject(Recover(party)));
    world.run(5 * LEASE);
}

/// Returns a world at a random moment after the failover was armed.
fn armed(seed: u64) -> World {
    let mut world = World::new(seed, None);
    let time = LEASE + world.random_time(LEASE);
    world.run(time);
    assert!(world.is_armed(), "seed {seed}");
    world
}

#[test]
fn each_failover_is_safe_and_in_the_end_there_is_one_writer() {
    for seed in seeds(0..500) {
        // Each run has only a few kinds of faults, since rare sequences drown in a mix of all.
        let mut world = World::new(seed, None);
        let faults: [Fault; 6] = std::array::from_fn(|_| random_fault(&mut world));
        let world = chaos(world, &faults);
        assert!(world.is_safe(), "seed {seed}: {:?}", world.history);

        let has_recovered = world.writer.serves() && world.is_armed();
        assert!(has_recovered || world.managers.has_promoted, "seed {seed}: {:?}", world.history);
    }
}

#[test]
fn each_rule_is_needed() {
    let rules: [(Rule, &[Fault]); _] = [
        (Rule::CountFromRequest, &[Freeze(Writer)]),
        (Rule::AbsoluteDeadline, &[Freeze(Writer)]),
        (Rule::FenceBeforeArming, &[FailWrites(Writer), Isolate(Writer)]),
        (Rule::ConfirmQuorum, &[DeposeLeader]),
        (Rule::RefuseOldEpochs, &[Delay(Standby, Managers), Isolate(Writer)]),
        (Rule::DurableRevocation, &[Cut(Writer, Managers), Kill(Standby)]),
        (Rule::StandbyMustBeArmed, &[Cut(Writer, Managers), Stop(Writer)]),
        (Rule::Margin, &[Cut(Writer, Managers)]),
        (Rule::StartOnlyWithLease, &[PowerOff(Writer)]),
    ];

    for (rule, faults) in rules {
        assert_needed(rule, |world| chaos(world, faults));
    }

    assert_needed(Rule::NoArmingOnReturn, |world| reach_only_standby(block_failover(world), 3 * LEASE));
    assert_needed(Rule::WaitAfterArming, |mut world| {
        world.managers.patience = PATIENCE_WITH_PINGS;
        world.run(2 * LEASE);
        reach_only_standby(world, 6 * LEASE)
    });

    // Random faults rarely let a request to arm arrive after the last waiver.
    assert_needed(Rule::QuoteWaivers, |mut world| {
        world.managers.patience = PATIENCE_WITH_PINGS;
        world.inject(Delay(Writer, Managers));
        world.run(LEASE / 2);
        world.inject(Cut(Writer, Standby));
        world.inject(Stop(Writer));
        world.run(8 * LEASE);
        world
    });
}

fn assert_needed(rule: Rule, run: impl Fn(World) -> World) {
    let fails = |seed, omitted| !run(World::new(seed, omitted)).is_safe();
    let seed = (0..10_000).find(|seed| fails(*seed, Some(rule)));
    let seed = seed.unwrap_or_else(|| panic!("no run fails without {rule:?}"));
    println!("without {rule:?}, seed {seed} is not safe");
    assert!(!fails(seed, None), "seed {seed} fails with {rule:?} too");
}

#[test]
fn traffic_is_not_cut_without_cause() {
    let short = LEASE / 8;
    let long = 3 * LEASE;
    let scripts: [&[(Fault, Duration)]; _] = [
        &[(Kill(Managers), long), (Kill(Standby), long), (Kill(Writer), long)],
        &[(Isolate(Standby), long), (Kill(Managers), long)],
        &[(Cut(Standby, Writer), long), (Freeze(Managers), long)],
        &[(Kill(Writer), LEASE / 2), (Recover(Writer), long)],
        &[(Kill(Managers), short), (Kill(Writer), short), (Recover(Writer), long)],
        &[(Stop(Writer), 2 * long)],
        &[(Kill(Managers), short), (Stop(Writer), long)],
        &[(Kill(Standby), short), (Stop(Writer), 2 * long)],
        &[(Stop(Standby), Duration::ZERO), (Kill(Managers), long)],
        &[(FailWrites(Standby), short), (Kill(Managers), long)],
        &[(FailWrites(Managers), short), (Kill(Standby), long)],
    ];

    for seed in seeds(0..200) {
        let mut world = armed(seed);
        world.managers.patience = PATIENCE_WITH_PINGS;
        for &(fault, time) in world.choose(&scripts) {
            world.inject(fault);
            world.run(time);
        }

        heal(&mut world);
        assert!(!world.had_outage && world.is_armed(), "seed {seed}: {:?}", world.history);
    }
}

#[test]
fn a_lost_writer_is_replaced() {
    let losses = [PowerOff(Writer), Kill(Writer), Freeze(Writer), Isolate(Writer), Cut(Writer, Managers)];
    for seed in seeds(0..200) {
        let mut world = armed(seed);
        world.managers.patience = world.choose(&[world.managers.patience, PATIENCE_WITH_PINGS]);
        let loss = world.choose(&losses);

        // A writer that still reaches the standby may have to raise its fence again before the wait begins.
        let arming = if matches!(loss, Cut(..)) { LEASE / 2 } else { Duration::ZERO };
        world.inject(loss);
        world.run(world.managers.patience + arming + 2 * LEASE);
        assert!(world.managers.has_promoted && world.is_safe(), "seed {seed}: {loss:?}");
    }
}

/// The managers are away until the fence is lifted, and then find the writer cut off.
fn block_failover(mut world: World) -> World {
    world.run(2 * LEASE);
    for fault in [Kill(Managers), Isolate(Writer), Recover(Managers)] {
        world.inject(fault);
        world.run(3 * LEASE);
    }
    world
}

fn reach_only_standby(mut world: World, time: Duration) -> World {
    for fault in [Reconnect, Cut(Writer, Managers), Cut(Managers, Writer)] {
        world.inject(fault);
    }
    world.run(time);
    world
}

#[test]
fn a_writer_that_returns_to_a_blocked_failover_keeps_its_volume() {
    for seed in seeds(0..100) {
        let mut world = block_failover(World::new(seed, None));
        assert!(world.writer.serves() && world.managers.grantor.is_revoked, "seed {seed}");

        let head_start = world.choose(&[Duration::ZERO, LEASE / 2, 5 * LEASE]);
        let mut world = reach_only_standby(world, head_start);
        heal(&mut world);
        assert!(!world.managers.has_promoted, "seed {seed}: the standby was reached {head_start:?} earlier");
        assert!(world.writer.serves() && world.is_armed(), "seed {seed}");
    }
}

#[test]
fn machines_that_all_reboot_recover_without_a_failover() {
    for seed in seeds(0..50) {
        let mut world = armed(seed);
        PARTIES.into_iter().for_each(|party| world.inject(PowerOff(party)));
        for _ in PARTIES {
            let party = world.choose(&PARTIES);
            world.inject(Recover(party));
            world.run(LEASE / 3);
        }

        heal(&mut world);
        assert!(world.writer.serves() && world.is_armed() && !world.managers.has_promoted, "seed {seed}");
    }
}
