//! Jobs, and updates that go back by themselves.

use e2e::{Lab, TIMEOUT, wait};

use super::{QUICK, assert_has, start_service, wait_lines};

pub fn a_job_runs_as_often_as_asked(lab: &Lab) {
    // Two tasks at the same time could not both make the directory.
    lab.host(1).sh("swarmctl service create --name batch --mode replicated-job --replicas 2 --max-concurrent 1 --restart-condition none \
            --mount type=bind,src=$PWD,dst=/lab $IMG sh -c 'mkdir /lab/turn && sleep 0.3 && rmdir /lab/turn && echo ran'
        docker service update --detach --label-add a=b batch
        swarmctl service update --force batch
        docker service create --name twice --mode replicated-job --replicas 2 $IMG true
        docker service create --name everywhere --mode global-job $IMG echo ran",
    )
    .ok();
    wait_lines(lab, "batch", &["ran"; 4]);
    wait_lines(lab, "everywhere", &["ran"; 3]);
    for client in ["swarmctl", "docker"] {
        let listed =
            lab.host(1).sh(&format!("{client} service ls --filter name==batch --format '{{{{.Replicas}}}}'"));
        assert_has(&listed.ok(), &["(2/2 completed)"]);
    }
}

pub fn a_failed_job_ends_the_command_with_its_exit_code(lab: &Lab) {
    let failed = lab.host(1).sh("swarmctl service create --name migrate --mode replicated-job --restart-condition none $IMG sh -c 'echo no table; exit 3'",
    );
    assert_eq!(failed.code, 3, "{failed}");
    assert_has(&failed.stderr, &["exit code 3", "no table"]);
}

pub fn a_job_runs_on_its_schedule(lab: &Lab) {
    lab.host(1).sh("docker service create --detach --name cron --mode replicated-job --label 'swarmd.schedule=*/2 * * * * *' \
            --label swarmd.schedule-timezone=Europe/Berlin $IMG echo ran",
    )
    .ok();
    wait("two runs", TIMEOUT, || {
        let logs = lab.host(1).sh("swarmctl service logs --raw cron");
        if logs.stdout.lines().count() >= 2 { Ok(()) } else { Err(logs) }
    });
    lab.host(1).sh("swarmctl service rm cron").ok();
    for (flags, words) in [
        ("--mode replicated-job --schedule '61 * * * *'", &["--schedule", "61 * * * *"][..]),
        (
            "--mode replicated-job --schedule @daily --schedule-timezone Mars",
            &["--schedule-timezone", "Mars"],
        ),
        ("--schedule @daily", &["--schedule", "job"]),
    ] {
        assert_has(&lab.host(1).sh(&format!("swarmctl service create {flags} $IMG")).refused(), words);
    }
}

pub fn a_failed_update_goes_back_or_pauses_and_the_command_fails(lab: &Lab) {
    let arguments = format!(
        "{QUICK} --update-failure-action rollback --rollback-monitor 1s \
            $IMG sh -c 'test -z \"$BROKEN\" || {{ echo bad setting; exit 4; }}; sleep 1d'"
    );
    start_service(lab, "careful", 1, &arguments);

    let update = |more: &str| {
        // A task that fails after the monitored time does not fail the update, and a busy machine starts `sh` slowly.
        let failed = lab
            .host(1)
            .sh(&format!("swarmctl service update --env-add BROKEN=1 --update-monitor 1m {more} careful"));
        assert!(!failed.succeeded(), "{failed}");
        failed.stderr
    };
    assert_has(&update(""), &["rolled back", "bad setting"]);
    lab.host(1).sh("swarmctl service rollback careful").fails("was already rolled back");
    let service = lab.host(1).inspect("service", "careful");
    assert_eq!(service["UpdateStatus"]["State"], "rollback_completed");
    assert!(service["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"].is_null(), "{service:#}");
    lab.host(1).wait_running("careful", 1);

    assert_has(&update("--update-failure-action pause"), &["paused", "bad setting"]);
    assert_has(
        &lab.host(1).sh("swarmctl service ls --filter name==careful 2>&1").ok(),
        &["paused", "service rollback careful"],
    );
    lab.host(1).sh("swarmctl service rollback careful; swarmctl service rm careful").ok();
}

pub fn tasks_are_spread_again_on_request(lab: &Lab) {
    lab.host(1).sh("swarmctl node update --label-add roomy=yes h1").ok();
    let arguments = format!("--replicas 2 --constraint node.labels.roomy==yes {QUICK} $IMG sleep 1d");
    start_service(lab, "uneven", 2, &arguments);
    lab.host(1).sh("swarmctl node update --label-add roomy=yes h3").ok();

    let planned = lab.host(1).sh("swarmctl service rebalance --dry-run uneven");
    let nodes = || {
        let mut nodes =
            Vec::from_iter(lab.host(1).wait_running("uneven", 2).into_iter().map(|task| task.node));
        nodes.sort();
        nodes
    };
    assert_has(planned.ok().lines().last().unwrap(), &["h1", "h3"]);
    assert_eq!(nodes(), ["h1", "h1"]);
    lab.host(1).sh("swarmctl service rebalance uneven").ok();
    assert_eq!(nodes(), ["h1", "h3"]);
    lab.host(1).sh("swarmctl service rm uneven").ok();
}
