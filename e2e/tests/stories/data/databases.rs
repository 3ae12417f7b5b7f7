//! PostgreSQL, MariaDB and SQLite are moved, restored and failed over while they commit and write checkpoints.
//!
//! `ROUNDS` is the number of moves, of backups, of failovers and of rewinds. `SEED` chooses the faults.

mod bank;
mod faults;
mod rewinds;
mod witness;

use std::time::{Duration, Instant};

use e2e::s3::S3;
use e2e::{Lab, wait};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use bank::{Bank, VOLUME};
use faults::Fault;
use witness::PATIENCE;

#[test]
fn three_databases_survive_moves_restores_and_failovers() {
    prove("databases", &[moves, backups, failovers]);
}

#[test]
#[ignore = "run by `make durability`"]
fn many_moves() {
    prove("many moves", &[moves]);
}

#[test]
#[ignore = "run by `make durability`"]
fn many_backups() {
    prove("many backups", &[backups]);
}

#[test]
#[ignore = "run by `make durability`"]
fn many_failovers() {
    prove("many failovers", &[failovers]);
}

fn prove(name: &str, parts: &[fn(&Lab, &Bank<'_>)]) {
    let lab = Lab::new(name, 3);
    let bank = Bank::open(&lab);
    println!("{name}: seed {}", setting("SEED"));

    for part in parts {
        part(&lab, &bank);
    }
}

fn moves(_: &Lab, bank: &Bank<'_>) {
    let mut random = StdRng::seed_from_u64(setting("SEED"));
    repeat(bank, "move", || move_with(bank, Fault::random(&mut random)));
}

fn backups(lab: &Lab, bank: &Bank<'_>) {
    let s3 = S3::start(lab);
    s3.add_target(bank.manager, "offsite");
    repeat(bank, "backup", || back_up_and_restore(bank));
}

fn failovers(_: &Lab, bank: &Bank<'_>) {
    let mut random = StdRng::seed_from_u64(setting("SEED"));
    bank.run(&format!(
        "volume update --standby 1 --every 1s --failover auto --max-age 1h --lease 4s {VOLUME}"
    ));
    repeat(bank, "failover", || fail_over(bank, Duration::from_millis(random.random_range(0..1000))));
}

fn setting(name: &str) -> u64 {
    std::env::var(name).map_or(1, |value| value.parse().unwrap())
}

fn repeat(bank: &Bank<'_>, kind: &str, mut round: impl FnMut() -> String) {
    let rounds = setting("ROUNDS");
    for number in 1..=rounds {
        let began = Instant::now();
        let summary = round();
        bank.remove_old_data();
        println!("{kind} {number} of {rounds} in {:.1?}: {summary}", began.elapsed());
    }
}

fn move_with(bank: &Bank<'_>, fault: Fault) -> String {
    let before = bank.witness.books();
    let (source, target) = bank.source_and_other();

    fault.strike_move(bank, source, target);

    let after = bank.witness.wait_for_restart(&before);
    assert_eq!(bank.source_and_other().0.host.name(), target.host.name());
    assert_eq!(after.map(|book| book.lost), [0; 3], "committed rows are lost after {fault:?}");
    format!("{fault:?}, rows {:?}", after.map(|book| book.found))
}

fn back_up_and_restore(bank: &Bank<'_>) -> String {
    let before = bank.witness.books();
    bank.run("backup create --stack bank");
    let later = bank.witness.wait_for_commits();

    bank.run("backup restore --force --stack bank");

    let after = bank.witness.wait_for_restart(&before);
    for ((before, later), after) in before.iter().zip(later).zip(after) {
        assert!((before.committed..later.committed).contains(&after.found), "{before:?} {later:?} {after:?}");
    }
    format!("rows {:?}", after.map(|book| book.found))
}

/// The `delay` lets the power fail at any step of a refresh.
fn fail_over(bank: &Bank<'_>, delay: Duration) -> String {
    let before = bank.witness.books();
    let (source, standby) = bank.source_and_other();
    wait_for_newer_standby(bank);

    std::thread::sleep(delay);
    // The managers wait a minute for a machine that still answers.
    source.host.disconnect();
    source.disk.power_off();

    let after = bank.witness.wait_for_restart(&before);
    for (before, after) in before.iter().zip(after) {
        assert!(after.found >= before.committed, "the standby was older than shown: {before:?} {after:?}");
    }
    source.host.power_on();
    source.host.start();
    bank.manager.wait_nodes(3);
    assert_eq!(bank.source_and_other().0.host.name(), standby.host.name());
    format!("rows {:?}", after.map(|book| book.found))
}

/// Waits until the failover is armed, with a standby of an instant after this call.
fn wait_for_newer_standby(bank: &Bank<'_>) {
    let called = Instant::now();
    wait("an armed and fresh standby", PATIENCE, || {
        let elapsed = called.elapsed();
        let row = bank.run("volume standby ls --format '{{.Age}} {{.Failover}} {{.State}} {{.Reason}}'");
        let age = row.split_once(" armed").and_then(|(age, _)| proto::units::parse_duration(age));
        // The age is rounded down to seconds.
        age.filter(|age| *age + Duration::from_secs(1) < elapsed).ok_or(row)
    });
}
