//! An operator asks the swarm what is wrong.

use e2e::{Host, Lab, TIMEOUT, wait};

/// Runs `script` until `status` lists exactly these codes, apart from those about the lab's machine.
fn wait_problems(host: &Host, script: &str, expected: &str) {
    let codes = r#"jq -r '[.Problems[] | select(.Kind != "node") | .Code] | sort | join(" ")'"#;
    wait(expected, TIMEOUT, || {
        let listed = host.sh(&format!("{script}\n(swarmctl status --format json || true) | {codes}")).ok();
        if listed == expected { Ok(()) } else { Err(listed) }
    });
}

#[test]
fn status_and_metrics_show_a_failed_job_a_failed_deploy_and_a_route_that_answers_with_errors() {
    let lab = Lab::new("problems", 1);
    let h1 = lab.host(1);
    h1.launch_with_more(&["--metrics-addr", "127.0.0.1:9323"]);
    // A node reports the errors of its routes once in two heartbeat periods.
    lab.form(1, "--dispatcher-heartbeat 2s");

    h1.sh(r#"cat >shop.yaml <<END
services:
  app: {image: "$IMG", command: ["false"], deploy: {restart_policy: {condition: none}}}
END
        swarmctl stack deploy --detach -c shop.yaml shop
        swarmctl service create -d --name wiki --route wiki.internal:81,tls=none --stop-grace-period 0s $IMG
        swarmctl service create -d --name backup --mode replicated-job --restart-condition none \
            --label com.docker.stack.namespace=jobs $IMG sh -c 'test -n "$FIXED"'"#)
        .ok();
    let request =
        "curl -s -m 5 --noproxy '*' -H 'Host: wiki.internal' 'http://127.0.0.1/[1-3]' >/dev/null || true";
    h1.wait_running("wiki", 1);
    wait_problems(h1, request, "deploy_failed job_failed route_errors");

    let status = h1.sh("swarmctl status");
    assert!(status.code == 1 && status.stdout.contains("Check that it listens on port 81"), "{status}");
    h1.sh("swarmctl status --stack typo").fails("stack typo has no services");

    h1.sh("swarmctl service update --env-add FIXED=1 backup").ok();
    h1.sh("swarmctl status --stack jobs").prints("All is well.");
    let metrics = h1.sh("curl -fsS --noproxy '*' http://127.0.0.1:9323/metrics").ok();
    assert!(metrics.contains(r#"code="route_errors""#) && !metrics.contains("job_failed"), "{metrics}");
    let success = metrics.lines().find(|line| line.starts_with("swarm_job_last_success_timestamp_seconds"));
    assert!(success.is_some_and(|line| !line.ends_with(" 0")), "{metrics}");
}
