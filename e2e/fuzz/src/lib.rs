//! Collects the fuzz targets of all crates for one program. See `docs/internals/testing.md`.
//!
//! The variable `SWARMD_FUZZ_TARGET` chooses the target. Without it the program lists their names.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs, process};

use fuzz_target::Target;

const TARGETS: &[&[Target]] = &[
    cli::fuzzing::TARGETS,
    compose::fuzzing::TARGETS,
    translate::fuzzing::TARGETS,
    folder_copy::fuzzing::TARGETS,
    tree_copy::fuzzing::TARGETS,
    docker_json::fuzzing::TARGETS,
    htpasswd::fuzzing::TARGETS,
    identity::fuzzing::TARGETS,
    lego::fuzzing::TARGETS,
    git::fuzzing::TARGETS,
    sops::fuzzing::TARGETS,
    manager::fuzzing::TARGETS,
    proxy::fuzzing::TARGETS,
    proxy_env::fuzzing::TARGETS,
    release::fuzzing::TARGETS,
    restic::fuzzing::TARGETS,
    raft_store::fuzzing::TARGETS,
    netdriver::fuzzing::TARGETS,
    engine::fuzzing::TARGETS,
    docker_api::fuzzing::TARGETS,
    access_log::fuzzing::TARGETS,
    dashboard::fuzzing::TARGETS,
];

static CHOSEN: LazyLock<&Target> = LazyLock::new(|| {
    let mut targets = TARGETS.iter().copied().flatten();
    let names = BTreeSet::from_iter(targets.clone().map(|target| target.name));
    assert_eq!(names.len(), targets.clone().count(), "two targets have the same name");
    let Ok(name) = env::var("SWARMD_FUZZ_TARGET") else {
        targets.for_each(|target| println!("{}", target.name));
        process::exit(0);
    };
    targets.find(|target| target.name == name).unwrap_or_else(|| {
        eprintln!("there is no target {name:?}");
        process::exit(2)
    })
});

/// Chooses the target, and writes its seeds to the folder `SWARMD_FUZZ_CORPUS` if that is set.
pub fn start() {
    let seeds = CHOSEN.checked_seeds();
    let Some(corpus) = env::var_os("SWARMD_FUZZ_CORPUS") else { return };
    for (number, seed) in seeds.iter().enumerate() {
        fs::write(Path::new(&corpus).join(format!("seed-{number}")), seed).expect("the corpus is writable");
    }
}

pub fn check(input: &[u8]) {
    (CHOSEN.check)(input);
}
