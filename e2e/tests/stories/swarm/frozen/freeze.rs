//! Lets a release's binaries write every kind of object, and keeps their files.

use std::fs;

use e2e::git::Repository;
use e2e::{Host, Lab, program, run};

use super::shown::Shown;
use super::site::{FOLDER, Site};
use super::{Release, kinds};

#[test]
#[ignore = "run by `make freeze`"]
fn the_release_in_swarmd_binaries_is_frozen() {
    let version = run(&program("swarmd"), &["--version"]).ok();
    let release = Release { minor: version.split('.').nth(1).unwrap().parse().unwrap() };
    let folder = release.file("");
    assert!(!folder.exists(), "{} exists, and a frozen release never changes", folder.display());

    // An automatic failover needs two workers.
    let lab = Lab::with_own_folders(&format!("freeze {}", release.name()), 3);
    let [manager, worker] = [1, 2].map(|number| lab.host(number));
    let site = Site::new(&lab, release);
    let repository = Repository::create(&lab, "blog");
    repository.sh(&format!("cp {FOLDER}/blog.yaml compose.yaml"));
    repository.push();

    manager.start();
    lab.host(3).start();
    worker.own_system();
    site.call(worker, "create.sh", "install_worker").ok();
    site.call(manager, "create.sh", &format!("create {}", repository.url())).ok();

    let questions = site.call(manager, "create.sh", "questions").ok();
    let shown = Vec::from_iter(questions.lines().map(|line| Shown::ask(&site, line)));
    site.call(manager, "use.sh", "save_snapshot swarm.snapshot").ok();
    kinds::assert_complete(release, &lab.folder().join("swarm.snapshot"));

    site.call(worker, "create.sh", "stop_worker").ok();
    assert!(lab.host(3).terminate().success() && manager.terminate().success());
    lab.hosts().iter().for_each(Host::power_off);

    fs::create_dir(&folder).unwrap();
    run(&format!("{FOLDER}/pack"), &[lab.folder().to_str().unwrap(), folder.to_str().unwrap()]).ok();
    Shown::save(release, &shown);
}
