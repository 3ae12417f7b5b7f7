//! Causes faults: one after another, several at a time, each repaired after a while.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use tokio::time::Instant;

use super::World;
use super::disk::{Death, Loss};
use super::membership_changes::MembershipChanges;

pub(super) struct Faults {
    next: Instant,
    repairs: Vec<(Instant, Repair)>,
}

#[derive(Clone, Copy, Debug)]
enum Repair {
    Links,
    Network,
    SlowDisk(usize),
    FullDisk(usize),
}

impl Faults {
    pub(super) fn new() -> Self {
        Self { next: Instant::now(), repairs: Vec::new() }
    }

    pub(super) async fn step(&mut self, world: &Arc<World>, changes: &mut MembershipChanges) {
        let now = Instant::now();
        let (due, later) = self.repairs.drain(..).partition(|(at, _)| *at <= now);
        self.repairs = later;
        let due: Vec<_> = due;
        due.iter().for_each(|(_, repairs)| mend(world, *repairs));
        if now >= self.next {
            self.next = now + world.millis(50..1500);
            self.fail(world, changes).await;
        }
    }

    /// Repairs everything.
    pub(super) fn end(&mut self, world: &World) {
        self.repairs.drain(..).for_each(|(_, repairs)| mend(world, repairs));
        world.machines.iter().for_each(|machine| machine.disk.fail_next_sync(None));
    }

    fn for_a_while(&mut self, world: &World, repairs: Repair) {
        self.repairs.push((Instant::now() + world.millis(100..5000), repairs));
    }

    async fn fail(&mut self, world: &Arc<World>, changes: &mut MembershipChanges) {
        let count = world.machines.len();
        let one = world.draw(|chance| chance.random_range(0..count));
        let kind = world.draw(|chance| chance.random_range(0..19));
        match kind {
            0..4 => self.cut(world, kind, one),
            4 => world.machines[one].kill(),
            5 => world.machines[one].disk.power_off(Loss::Parts),
            6..9 => {
                let after = world.draw(|chance| chance.random_range(0..40));
                let death = if world.happens(0.3) { Death::Process } else { Death::Power };
                world.machines[one].disk.die_in(after, death);
            }
            9 => world.machines[one].shut_down(world),
            10 => {
                world.machines[one].set_disk(world.millis(20..400));
                self.for_a_while(world, Repair::SlowDisk(one));
            }
            11 | 12 => {
                let most = world.draw(|chance| chance.random_range(5..300));
                let breaks = world.draw(|chance| chance.random_range(0.0..0.05));
                world.network.set_quality(0..most, breaks, 0.1);
                world
                    .note(format_args!("frames take {most} ms at most, {breaks} of them break a connection"));
                self.for_a_while(world, Repair::Network);
            }
            13 => {
                world.note(format_args!("m{one} has no space"));
                world.machines[one].disk.set_full(true);
                self.for_a_while(world, Repair::FullDisk(one));
            }
            14 => world.machines[one].hand_over(),
            15 => changes.begin(world, one),
            16 => world.machines[one].disk.fail_next_sync(Some(Loss::Parts)),
            17 if world.happens(0.5) => changes.lose(world, one).await,
            _ if world.happens(0.2) => {
                world.machines.iter().for_each(|machine| machine.disk.power_off(Loss::Parts));
            }
            _ => {}
        }
    }

    fn cut(&mut self, world: &World, kind: u32, one: usize) {
        let count = world.machines.len();
        let side = world.draw(|chance| chance.random_range(0..1u32 << count));
        for from in 0..count {
            for to in 0..count {
                let cut = match kind {
                    0 => from == one || to == one,
                    1 => from == one,
                    2 => to == one,
                    _ => (side >> from) & 1 != (side >> to) & 1,
                };
                if cut && from != to {
                    world.network.cut(from, to);
                    world.note(format_args!("nothing passes from m{from} to m{to}"));
                }
            }
        }
        self.for_a_while(world, Repair::Links);
    }
}

fn mend(world: &World, repairs: Repair) {
    world.note(format_args!("repaired: {repairs:?}"));
    match repairs {
        Repair::Links => world.network.mend(),
        Repair::Network => world.network.set_quality(0..3, 0.0, 0.0),
        Repair::SlowDisk(machine) => world.machines[machine].set_disk(Duration::from_millis(2)),
        Repair::FullDisk(machine) => world.machines[machine].disk.set_full(false),
    }
}
