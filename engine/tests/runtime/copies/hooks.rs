//! Commands run around the freeze, and the closing one runs whatever happens.

use engine::copies::{Copies, Error, Job, LastPass};
use engine::runtime::Runtime as _;
use proto::model::{FreezeOptions, Hook};

use super::{IDLE, Site, assert_fails, read, request, side};
use crate::node::{LIMIT, until, within_limit};

const CLOSE: &str = "echo >>/a/closed";

fn hook(service: &str, script: &str) -> Hook {
    let command = ["/bin/sh", "-c", script].map(str::to_owned).into();
    Hook { service: service.into(), command, timeout: None }
}

fn between(service: &str, before: &str, after: &str) -> LastPass {
    let hooks = |script: &str| vec![hook(service, script)];
    LastPass::Frozen(FreezeOptions { max_pause: Some(LIMIT), before: hooks(before), after: hooks(after) })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_closing_hook_runs_after_a_success_a_failure_a_cancellation_and_a_restart() {
    let site = Site::start().await;
    site.run("task", IDLE, &["a"]).await;
    let group = [side("a", "shadow")];
    let closings = || read(site.live("a", "closed")).len();

    site.copy(&group, between("db", "echo rows >/a/dump", CLOSE)).await.unwrap();
    assert_eq!(site.copied(&group[0], "dump").await, "rows\n");
    assert_eq!(site.copied(&group[0], "closed").await, "");
    assert_eq!(closings(), 1);

    assert_fails(site.copy(&group, between("db", "exit 3", CLOSE)).await, "in service db: exit code 3");
    assert_eq!(closings(), 2);

    let job = Job::default();
    let endless = request(&group, between("db", "touch /a/began; sleep 1000", CLOSE));
    let cancelling = async {
        until("the hook runs", || site.live("a", "began").exists()).await;
        job.cancel.cancel();
    };
    assert_fails(
        tokio::join!(within_limit(site.copies.copy(endless, None, &job)), cancelling).0,
        "cancelled",
    );
    assert_eq!(closings(), 3);

    assert_fails(site.copy(&group, between("other", "true", CLOSE)).await, "none of its tasks runs");

    let once_ready = between("db", "true", &format!("[ -e /a/row ] && {CLOSE}"));
    assert_fails(site.copy(&group, once_ready).await, "the command after the copy");
    site.write("a", "ready").await;
    let restarted = Copies::open(site.node.runtime.clone().unwrap()).await;
    tokio::select! {
        never = restarted.run_pending_hooks() => match never {},
        () = until("the hook has run", || closings() == 4) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_fails_transiently_if_a_task_is_replaced_after_its_opening_hook() {
    let site = Site::start().await;
    site.run("old", IDLE, &["a"]).await;
    let mut other = site.task("other", IDLE, &["a"]);
    other.labels.values_mut().for_each(|service| *service = "web".into());
    site.node.start_container(&other).await;

    let waiting = hook("web", "touch /a/began; until [ -e /a/row ]; do sleep 0.1; done");
    let before = vec![hook("db", "true"), waiting];
    let last_pass = LastPass::Frozen(FreezeOptions { max_pause: Some(LIMIT), before, after: Vec::new() });
    let replacing = async {
        until("the second hook runs", || site.live("a", "began").exists()).await;
        site.node.runtime().remove("old").await.unwrap();
        site.run("new", IDLE, &["a"]).await;
        site.write("a", "replaced").await;
    };

    let group = [side("a", "shadow")];
    let error = tokio::join!(site.copy(&group, last_pass), replacing).0.unwrap_err();
    assert!(matches!(error, Error::TasksChanged) && error.is_transient(), "{error}");
}
