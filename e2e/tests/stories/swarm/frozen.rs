//! Today's daemons open the data roots and snapshots that each release has written. See `docs/internals/releasing.md`.

mod freeze;
mod kinds;
mod shown;
mod site;

use std::fs;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use e2e::{Host, Lab, TIMEOUT, run, wait};

use self::shown::{Scope, Shown};
use self::site::{FOLDER, Site};

/// The version 0.`minor`, and its folder.
#[derive(Clone, Copy)]
struct Release {
    minor: u32,
}

impl Release {
    /// Each revision in the Makefile's `FROM` is a release.
    fn all() -> impl Iterator<Item = Self> {
        let makefile = fs::read_to_string(format!("{FOLDER}/../../Makefile")).unwrap();
        let revisions = makefile.lines().find_map(|line| line.strip_prefix("FROM ?= ")).unwrap();
        (1..).map(|minor| Self { minor }).take(revisions.split(' ').count())
    }

    fn name(self) -> String {
        format!("0.{}", self.minor)
    }

    fn file(self, name: &str) -> PathBuf {
        PathBuf::from(FOLDER).join(self.name()).join(name)
    }
}

#[test]
fn the_data_roots_of_every_release_open_whole() {
    for release in Release::all() {
        let lab = Lab::with_own_folders(&format!("frozen {}", release.name()), 3);
        unpack(release, &lab, &[]);
        let site = Site::new(&lab, release);
        let manager = lab.host(1);

        lab.hosts().iter().for_each(|host| launch_in_the_past(&lab, host));
        lab.hosts().iter().for_each(Host::wait_ready);
        site.call(manager, "use.sh", "unlock").ok();
        manager.wait_nodes(3);
        assert_still_shown(&site, |_| true);

        site.call(manager, "use.sh", "save_snapshot opened.snapshot").ok();
        kinds::assert_complete(release, &lab.folder().join("opened.snapshot"));
        site.call(manager, "use.sh", "use_swarm; use_nodes").ok();
    }
}

#[test]
fn the_snapshot_of_every_release_is_restored_whole() {
    for release in Release::all() {
        kinds::assert_complete(release, &release.file("swarm.snapshot"));

        let lab = Lab::with_own_folders(&format!("restored {}", release.name()), 1);
        unpack(release, &lab, &["user", "backups"]);
        let site = Site::new(&lab, release);
        let manager = lab.host(1);

        launch_in_the_past(&lab, manager);
        manager.wait_ready();
        site.call(manager, "use.sh", "restore").ok();
        // A restore ends the dashboard's logins, and replaces the join tokens.
        assert_still_shown(&site, |shown| {
            shown.output.retain(|row| row["Kind"] != "login");
            shown.scope == Scope::Swarm && !shown.command.contains("join-token")
        });
        site.call(manager, "use.sh", "use_swarm").ok();
    }
}

/// Unpacks these `members` of the archive into the lab's folder, or all if there are none.
fn unpack(release: Release, lab: &Lab, members: &[&str]) {
    let archive = release.file("nodes.tar.xz");
    assert!(archive.exists(), "release {} is not frozen: run `make freeze`", release.name());

    let places = ["-xpf", archive.to_str().unwrap(), "-C", lab.folder().to_str().unwrap()];
    run("tar", &[&places[..], members].concat()).ok();
}

/// Starts a daemon at the time of the freeze, so that no certificate or kept log has expired.
fn launch_in_the_past(lab: &Lab, host: &Host) {
    let frozen_at = fs::read_to_string(lab.folder().join("user/frozen-at")).unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let offset = format!("{:+}", frozen_at.trim().parse::<i64>().unwrap() - i64::try_from(now).unwrap());

    fs::write(lab.folder().join("clock-offset"), &offset).unwrap();
    host.launch_with_clock(&offset);
}

/// A node may need a moment to report what it has, so each command is repeated until it agrees.
fn assert_still_shown(site: &Site<'_>, is_chosen: impl Fn(&mut Shown) -> bool) {
    let mut pending = Shown::load(site.release);
    pending.retain_mut(is_chosen);
    // Up to 0.5, `stack show` printed this default too. In a file, it now opens the network to every node.
    pending.iter_mut().for_each(|shown| shown.output.retain(|line| line != "    attachable: true"));
    assert!(!pending.is_empty());

    wait(&format!("all that {} has shown", site.release.name()), TIMEOUT, || {
        let mut losses = Vec::new();
        pending.retain(|shown| {
            let lost = shown.lost(site);
            losses.extend(lost.iter().map(|loss| format!("\n{}: {loss}", shown.command)));
            !lost.is_empty()
        });
        if losses.is_empty() { Ok(()) } else { Err(losses.concat()) }
    });
}
