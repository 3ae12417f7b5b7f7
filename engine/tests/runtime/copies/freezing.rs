//! A freeze makes a copy show one instant, and always ends.

use std::fs;
use std::pin::pin;
use std::sync::mpsc;
use std::time::Duration;

use engine::copies::{Error, Job, LastPass};
use engine::health::HealthCheck;
use engine::runtime::Runtime;
use nix::sys::stat::Mode;
use proto::copy::Copied;
use proto::copy::progress::Phase;
use proto::model::FreezeOptions;

use super::{IDLE, Site, assert_fails, frozen, read, request, side};
use crate::node::{LIMIT, until, within_limit};

fn with_limit(limit: Duration) -> LastPass {
    LastPass::Frozen(FreezeOptions { max_pause: Some(limit), ..FreezeOptions::default() })
}

impl Site {
    fn is_frozen(&self, id: &str) -> bool {
        read(self.node.cgroup_file(id, "freezer", "freezer.state")).contains("FROZEN")
            || read(self.node.cgroup_file(id, "freezer", "cgroup.events")).contains("frozen 1")
    }

    /// Copies the volume `a`, and lets that copy hang during `meanwhile`, with the container `writer` frozen.
    async fn hang_in_freeze(
        &self,
        limit: Duration,
        meanwhile: impl Future<Output = ()>,
    ) -> Result<Copied, Error> {
        // A pipe in place of the mark stops the copy just before the freeze. The lock of its progress stops it
        // just after.
        let mark = self.node.config.exec_root.join("frozen/writer");
        fs::create_dir_all(mark.parent().unwrap()).unwrap();
        nix::unistd::mkfifo(&mark, Mode::S_IRWXU).unwrap();
        let job = Job::default();

        let hanging = async {
            until("the last pass is due", || job.progress.borrow().phase() == Phase::Frozen).await;
            let (_release, released) = mpsc::channel::<()>();
            let progress = job.progress.clone();
            std::thread::spawn(move || {
                progress.send_modify(|_| {
                    fs::read(mark).unwrap();
                    released.recv().unwrap_err();
                });
            });
            until("the writer is frozen", || self.is_frozen("writer")).await;
            meanwhile.await;
        };
        let copying = self.copies.copy(request(&[side("a", "hung")], with_limit(limit)), None, &job);
        tokio::join!(copying, hanging).0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_shows_one_instant_across_volumes_and_owners() {
    let site = Site::start().await;
    for (id, log) in [("task", "one"), (&"a".repeat(64), "two")] {
        let script = format!("while :; do echo >>/a/{log}; echo >>/b/{log}; usleep 2000; done");
        site.run(id, &script, &["a", "b"]).await;
        until("it writes", || site.live("b", log).exists()).await;
    }
    let group = [side("a", "shadow"), side("b", "shadow")];

    for _ in 0..3 {
        assert!(site.copy(&group, frozen()).await.unwrap().pause.is_some());
        for log in ["one", "two"] {
            let first = site.copied(&group[0], log).await.len();
            let second = site.copied(&group[1], log).await.len();
            assert!((second..=second + 1).contains(&first), "{first} and {second} lines");
            until("it writes again", || read(site.live("a", log)).len() > first).await;
        }
    }

    assert_fails(site.copy(&group, LastPass::Stopped).await, "still in use by");
    assert_fails(site.copy(&group, with_limit(Duration::from_nanos(1))).await, "would be frozen for about");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_container_stays_paused_and_unchanged_data_needs_no_freeze() {
    let site = Site::start().await;
    let control = &site.node.runtime().control;
    let group = [side("a", "shadow")];
    site.write("a", "1").await;
    site.run("paused", IDLE, &["a"]).await;

    control.pause("paused").await.unwrap();
    let first = site.copy(&group, frozen()).await;
    let has_stayed_paused = site.is_frozen("paused");
    control.resume("paused").await.unwrap();
    assert!(has_stayed_paused);

    let second = site.copy(&group, frozen()).await.unwrap();
    assert_eq!((second.pause, second.sent_bytes), (None, 0));
    assert_ne!(second.generation, first.unwrap().generation);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_delays_only_writers_and_fails_no_health_check() {
    let site = Site::start().await;
    let runtime = site.node.runtime();
    site.run("writer", IDLE, &["a"]).await;
    runtime.create(&site.task("late", "touch /a/late", &["a"])).await.unwrap();
    let mut reader = site.task("reader", "echo read", &["a"]);
    reader.mounts[0].read_only = true;
    runtime.create(&reader).await.unwrap();

    // The first run lasts until the freeze and then fails, like a check with a timeout of its own.
    let script =
        "[ -e /a/checking ] && exit; touch /a/checking; until [ -e /a/late ]; do sleep 0.1; done; false";
    let check = HealthCheck {
        command: ["/bin/sh", "-c", script].map(str::to_owned).into(),
        interval: LIMIT,
        timeout: LIMIT,
        retries: 1,
        start_period: Duration::ZERO,
        start_interval: LIMIT,
    };
    let copying = async {
        until("the check runs", || site.live("a", "checking").exists()).await;
        let mut late = pin!(runtime.start("late"));
        let reading = async {
            runtime.start("reader").await.unwrap();
            runtime.wait("reader").await.unwrap();
        };
        let meanwhile = async {
            tokio::select! {
                _ = &mut late => panic!("a writer has started during the freeze"),
                () = within_limit(reading) => {}
            }
        };
        site.hang_in_freeze(LIMIT, meanwhile).await.unwrap();
        within_limit(late).await.unwrap();
    };

    let (probed, ()) = tokio::join!(runtime.probe("writer", &check), copying);
    assert_eq!(probed.unwrap().exit_code, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_watchdog_thaws_if_the_daemon_hangs_and_the_copy_is_void() {
    let site = Site::start().await;
    site.run("writer", IDLE, &["a"]).await;

    let thawed = until("the watchdog has thawed", || !site.is_frozen("writer"));
    assert_fails(
        site.hang_in_freeze(Duration::from_secs(8), thawed).await,
        "thawed before the copy was done",
    );
    assert_fails(site.copies.read(&side("a", "hung")).await, "no complete copy");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_start_thaws_if_the_watchdog_has_died_too() {
    let mut site = Site::start().await;
    site.run("writer", IDLE, &["a"]).await;
    let marks = site.node.config.exec_root.join("frozen");
    fs::create_dir(&marks).unwrap();
    fs::write(marks.join("writer"), "").unwrap();
    site.node.runtime().control.pause("writer").await.unwrap();

    site.node.restart().await;

    until("the container is thawed", || !site.is_frozen("writer")).await;
}
