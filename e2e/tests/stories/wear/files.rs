//! Every file in `docs/reference/files.md` is truncated, overwritten, and hit by a power cut.

mod node;
mod table;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use e2e::disk::DataDisk;
use e2e::{Lab, TIMEOUT, wait};

use node::{Damage, Node};
use table::{CASES, Case, ENGINE, EXEMPT, INPUTS, SWARM, TESTED_ELSEWHERE, VOLUMES};

const PAGE: &str = include_str!("../../../../docs/reference/files.md");

/// The names in the first columns of the page's tables. A name occurs once for each directory that has it.
fn documented() -> Vec<&'static str> {
    let lines = Vec::from_iter(PAGE.lines().chain([""]));
    let rows = lines.windows(2).filter(|pair| !pair[1].starts_with("|--")).map(|pair| pair[0]);
    let cells = rows.filter_map(|row| row.strip_prefix('|')?.split('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

fn cases() -> impl Iterator<Item = &'static Case> {
    CASES.into_iter().flatten()
}

#[test]
fn the_table_has_every_documented_file() {
    let mut missing = documented();
    for name in cases().flat_map(|case| case.names).chain(EXEMPT).chain(TESTED_ELSEWHERE) {
        let position = missing.iter().position(|documented| documented == name);
        missing.remove(position.unwrap_or_else(|| panic!("{name} is no longer in files.md")));
    }
    assert_eq!(missing, [""; 0], "add these to wear/files/table.rs");
}

/// After a case has failed, a new node takes the remaining ones.
fn damage_each(story: &str, cases: &[Case]) {
    let mut remaining = cases.iter();
    let mut failures = 0;

    while let left @ 1.. = remaining.len() {
        let name = format!("{story} {failures}");
        if catch_unwind(AssertUnwindSafe(|| damage_one_node(&name, &mut remaining))).is_err() {
            failures += 1;
        }
        assert!(remaining.len() < left, "the node cannot be furnished");
    }
    assert_eq!(failures, 0);
}

fn damage_one_node<'a>(story: &str, cases: impl Iterator<Item = &'a Case>) {
    let lab = Lab::new(story, 1);
    let node = Node::furnish(&lab);

    for case in cases {
        for damage in [Damage::Truncate, Damage::Overwrite] {
            eprintln!("{damage:?} {}", case.files);
            node.damage(case, damage);
            node.recover(case);
            node.wait_success(case.check);
            node.assert_unharmed();
        }
    }
}

#[test]
fn a_node_survives_damaged_files_of_the_swarm() {
    damage_each("damaged files of the swarm", SWARM);
}

#[test]
fn a_node_survives_damaged_files_of_the_engine() {
    damage_each("damaged files of the engine", ENGINE);
}

#[test]
fn a_node_survives_damaged_files_of_volumes_and_builds() {
    damage_each("damaged files of volumes and builds", VOLUMES);
}

#[test]
fn a_node_survives_damaged_files_of_tasks_and_users() {
    damage_each("damaged files of tasks and users", INPUTS);
}

#[test]
fn a_node_survives_a_power_cut_while_its_files_are_written() {
    let lab = Lab::new("a power cut during writes", 1);
    let disk = DataDisk::attach(lab.host(1));
    let node = &Node::furnish(&lab);
    let writers = BTreeSet::from_iter(cases().filter_map(|case| case.writer));

    std::thread::scope(|scope| {
        // Each loop ends with its first error.
        let repeat = |(number, writer)| {
            (
                number,
                scope.spawn(move || node.sh(&format!("while :; do {writer}; touch written{number}; done"))),
            )
        };
        for (number, thread) in Vec::from_iter(writers.into_iter().enumerate().map(repeat)) {
            let has_written = || lab.folder().join(format!("written{number}")).exists();
            wait("a write", TIMEOUT, || (has_written() || thread.is_finished()).then_some(()).ok_or(number));
            assert!(has_written(), "{}", thread.join().unwrap());
        }

        node.sh("docker run --rm -v filled:/bin $IMG true").ok();
        disk.commit_journal();
        disk.cut_power();
    });

    lab.host(1).start();
    node.sh("docker start box; docker run --rm -v filled:/bin $IMG echo intact").prints("intact");
    BTreeSet::from_iter(cases().map(|case| case.check))
        .into_iter()
        .for_each(|check| node.wait_success(check));
    node.assert_unharmed();
    assert!(!lab.host(1).read_log().contains(" damaged"));
}
