//! A leader with a full disk hands over at once, reports the reason, keeps its data, and rejoins when there is space.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use raft_store::{Actor, Options, Store, Timing, Transaction, UpdateError};

use crate::common::{
    Manager, bounded, create_large_node, create_node, eventually, group, leader, objects, set_snapshots,
};

/// The size of the label that makes a node large. So about a hundred writes fill the disk and the space that the log
/// has allocated.
const LABEL_BYTES: usize = 4 << 10;

/// A small file system.
struct Small(PathBuf);

impl Small {
    fn mount(at: PathBuf) -> Self {
        std::fs::create_dir(&at).unwrap();
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=1m", "tmpfs"]).arg(&at).status();
        assert!(mounted.unwrap().success(), "cannot mount: this test needs root");
        Self(at)
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }

    /// Fills the disk except for `left` bytes.
    fn fill_but(&self, left: usize) {
        let filled = std::fs::write(self.filler(), vec![0; 1 << 20]);
        assert!(filled.is_err(), "it holds more than it should");
        let filler = std::fs::File::options().write(true).open(self.filler()).unwrap();
        filler.set_len(filler.metadata().unwrap().len() - left as u64).unwrap();
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

fn nodes(manager: &Manager) -> usize {
    manager.store.view().nodes().len()
}

async fn restart(dir: &Path, manager: Manager) -> Manager {
    let (name, addr) = (manager.name.clone(), manager.addr.clone());
    manager.kill().await;
    Manager::start_with(dir, &name, &addr, |_| {}).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_full_disk_steps_down_and_rejoins_when_there_is_space() {
    let dir = tempfile::tempdir().unwrap();
    let small = Small::mount(dir.path().join("a"));
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    assert_eq!(leader(&managers).await, 0);
    small.fill_but(64 << 10);
    let mut written = 0;
    let full = managers[0].store.clone();
    let mut failing = tokio::task::JoinSet::new();
    failing.spawn(async move { full.failed().await });
    let reason = loop {
        if let Some(reason) = failing.try_join_next() {
            break reason.unwrap();
        }
        create_large_node(&managers[1].store, &format!("node{written}"), LABEL_BYTES).await;
        written += 1;
        assert!(written < 500, "the disk has not become full");
    };
    assert!(reason.contains("No space left on device") && reason.contains("log-"), "{reason}");
    assert!(!managers[0].leads(), "it leads and cannot write");
    eventually("another leader", || managers[1..].iter().any(Manager::leads).then_some(())).await;
    create_node(&managers[1].store, "without-it").await;

    // The disk is still full: the manager starts with its data, and fails again at the first write.
    let a = restart(dir.path(), managers.remove(0)).await;
    let reason = bounded("it fails again", a.store.failed()).await;
    assert!(reason.contains("No space left on device"), "{reason}");
    std::fs::remove_file(small.filler()).unwrap();
    let a = restart(dir.path(), a).await;
    create_node(&a.store, "with-it").await;
    eventually("everything on the one that was full", || (nodes(&a) == written + 2).then_some(())).await;
    a.kill().await;
}

async fn try_to_create(store: &Store, id: &str) -> Result<(), UpdateError<Infallible>> {
    let create = |tx: &mut Transaction| {
        let mut node = objects::node(id);
        node.spec.annotations.labels.insert("large".into(), "x".repeat(LABEL_BYTES));
        tx.create(node);
        Ok(())
    };
    bounded("an answer", store.update(&Actor::System, create)).await
}

/// Creates nodes until the disk is full, and returns the number of those that were accepted.
async fn fill_with_nodes(manager: &Manager, prefix: &str) -> usize {
    for number in 0..500 {
        match try_to_create(&manager.store, &format!("{prefix}{number}")).await {
            Ok(()) => {}
            Err(refused @ UpdateError::NoSpace(_)) => {
                assert!(refused.to_string().contains("delete nothing in"), "{refused}");
                return number;
            }
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the disk has not become full");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_manager_with_a_full_disk_answers_reads_and_refuses_changes_until_there_is_space() {
    let dir = tempfile::tempdir().unwrap();
    let small = Small::mount(dir.path().join("a"));
    let only = group(dir.path(), &["a"]).await.remove(0);
    small.fill_but(0);
    let accepted = fill_with_nodes(&only, "first").await;
    assert_eq!(nodes(&only), accepted, "nothing is accepted that is then refused");
    only.store.linearize().await.unwrap();

    // A restart needs some space, which was kept free.
    let only = restart(dir.path(), only).await;
    eventually("it leads", || only.leads().then_some(())).await;
    assert_eq!(nodes(&only), accepted);
    fill_with_nodes(&only, "second").await;
    only.store.linearize().await.unwrap();

    std::fs::remove_file(small.filler()).unwrap();
    let again = async {
        while try_to_create(&only.store, "with-space").await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    bounded("changes are accepted again", again).await;
    only.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_manager_accepts_removals_while_a_program_takes_all_free_space() {
    let dir = tempfile::tempdir().unwrap();
    let small = Small::mount(dir.path().join("a"));
    let only = group(dir.path(), &["a"]).await.remove(0);
    small.fill_but(0);
    let accepted = fill_with_nodes(&only, "node").await;

    let mut filler = std::fs::File::options().append(true).open(small.filler()).unwrap();
    for number in 0..accepted {
        std::io::copy(&mut std::io::repeat(0), &mut filler).unwrap_err();
        let remove = |tx: &mut Transaction| {
            tx.remove(objects::node(&format!("node{number}")).id);
            Ok::<_, Infallible>(())
        };
        bounded("a removal", only.store.update(&Actor::System, remove)).await.unwrap();
    }

    assert_eq!(nodes(&only), 0);
    assert!(matches!(try_to_create(&only.store, "new").await, Err(UpdateError::NoSpace(_))));
    only.kill().await;
}

/// With so long an election timeout, the others would notice a silent leader only after more than `WRITE`.
const ELECTION: Duration = Duration::from_secs(6);
const WRITE: Duration = Duration::from_secs(3);

fn slow_elections(options: &mut Options) {
    options.timing = Timing { election_min: ELECTION, election_max: 2 * ELECTION, ..Timing::default() };
}

/// Starts three managers, of which `a` leads and has little space.
async fn with_little_space(dir: &Path) -> (Small, Vec<Manager>) {
    let small = Small::mount(dir.join("a"));
    let mut managers: Vec<Manager> = Vec::new();
    for name in ["a", "b", "c"] {
        let manager = Manager::start_with(dir, name, "127.0.0.1:0", slow_elections).await;
        match managers.first() {
            None => manager.store.bootstrap(vec![objects::cluster().into()]).await.unwrap(),
            Some(first) => {
                let membership = first.store.membership();
                bounded("it joins", membership.add(name.into(), manager.addr.clone())).await.unwrap();
            }
        }
        managers.push(manager);
    }
    assert_eq!(leader(&managers).await, 0);
    (small, managers)
}

/// Writes through another manager until `a` has failed, and returns the time of the longest write.
async fn write_until_it_fails(managers: &[Manager]) -> Duration {
    let full = managers[0].store.clone();
    let mut failing = tokio::task::JoinSet::new();
    failing.spawn(async move { full.failed().await });
    let mut longest = Duration::ZERO;
    for number in 0..500 {
        let begun = Instant::now();
        create_large_node(&managers[1].store, &format!("node{number}"), LABEL_BYTES).await;
        longest = longest.max(begun.elapsed());
        if let Some(reason) = failing.try_join_next() {
            let reason = reason.unwrap();
            assert!(reason.contains("No space left on device"), "{reason}");
            // The new leader has all acknowledged writes.
            create_node(&managers[2].store, "without-it").await;
            let all = || (nodes(&managers[2]) == number + 2).then_some(());
            eventually("everything that was acknowledged", all).await;
            return longest.max(begun.elapsed());
        }
    }
    panic!("the disk has not become full");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_write_its_log_hands_over_before_it_stops() {
    let dir = tempfile::tempdir().unwrap();
    let (small, managers) = with_little_space(dir.path()).await;
    small.fill_but(64 << 10);
    let longest = write_until_it_fails(&managers).await;
    println!("the longest write took {longest:?}");
    assert!(longest < WRITE, "{longest:?}: the leader did not hand over in time");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_write_a_snapshot_hands_over_before_it_stops() {
    let dir = tempfile::tempdir().unwrap();
    let (small, managers) = with_little_space(dir.path()).await;
    for number in 0..100 {
        create_node(&managers[1].store, &format!("before{number}")).await;
    }
    small.fill_but(8 << 10);
    set_snapshots(&managers[1].store, 1, 0, 0).await;
    let failed = bounded("it fails", managers[0].store.failed());
    let reason = failed.await;
    assert!(reason.contains("No space left on device"), "{reason}");
    let begun = Instant::now();
    create_node(&managers[2].store, "without-it").await;
    assert!(begun.elapsed() < WRITE, "{:?}: the leader did not hand over in time", begun.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_space_to_purge_its_log_hands_over_before_it_stops() {
    let dir = tempfile::tempdir().unwrap();
    let (_small, managers) = with_little_space(dir.path()).await;
    // Only the hard state, which is written beside the entries, finds no space.
    std::os::unix::fs::symlink("/dev/full", dir.path().join("a/raft-state.tmp")).unwrap();
    set_snapshots(&managers[1].store, 1, 0, 0).await;
    let longest = write_until_it_fails(&managers).await;
    println!("the longest write took {longest:?}");
    assert!(longest < WRITE, "{longest:?}: the leader did not hand over in time");
}
