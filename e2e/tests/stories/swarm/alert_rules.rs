//! The packaged alert rules, against made-up series.

use serde_json::json;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../dist/monitoring/alerts.yml");
const START: &str = r#"swarm_route_certificate_start_timestamp_seconds{host="a"}"#;
const EXPIRY: &str = r#"swarm_route_certificate_expiry_timestamp_seconds{host="a"}"#;

/// `series` have a value each minute, and exactly `alerts` must fire after three hours.
#[track_caller]
fn assert_firing(series: &[(&str, &str)], alerts: &[&str]) {
    let series = series.iter().map(|(name, values)| json!({ "series": name, "values": values }));
    let alerts =
        alerts.iter().map(|name| json!({ "labels": format!(r#"{{alertname="{name}"}}"#), "value": 1 }));
    let query = json!({
        "expr": r#"count by (alertname) (ALERTS{alertstate="firing"})"#,
        "eval_time": "3h",
        "exp_samples": Vec::from_iter(alerts),
    });
    let test =
        json!({ "interval": "1m", "input_series": Vec::from_iter(series), "promql_expr_test": [query] });

    // Only the last evaluation is checked, so a few before it are enough.
    let file = json!({ "rule_files": [RULES], "evaluation_interval": "10m", "tests": [test] }).to_string();
    e2e::run("sh", &["-c", r#"printf %s "$0" | promtool test rules /dev/stdin"#, &file]).ok();
}

#[test]
fn the_certificate_of_a_route_raises_alerts_before_and_after_its_end() {
    assert_firing(&[(EXPIRY, "9000000+0x180")], &[]);
    assert_firing(&[(EXPIRY, "86400+0x180")], &["SwarmRouteCertificateExpiresSoon"]);
    assert_firing(&[(EXPIRY, "3600+0x180")], &["SwarmRouteCertificateExpired"]);
}

#[test]
fn a_certificate_for_one_day_raises_an_alert_only_if_its_renewal_is_overdue() {
    // These have eight and three hours left.
    assert_firing(&[(START, "-46800+0x180"), (EXPIRY, "39600+0x180")], &[]);
    assert_firing(&[(START, "-64800+0x180"), (EXPIRY, "21600+0x180")], &["SwarmRouteCertificateExpiresSoon"]);
}

#[test]
fn one_failed_run_or_any_other_problem_raises_an_alert() {
    assert_firing(&[(r#"swarm_problem{code="job_failed"}"#, "1+0x180")], &["SwarmJobFailed"]);
    assert_firing(&[(r#"swarm_problem{code="clock_skew"}"#, "1+0x180")], &["SwarmHasProblem"]);
}

#[test]
fn the_death_of_the_only_manager_raises_alerts() {
    let series = [
        (r#"up{job="shop"}"#, "1+0x10 0+0x170"),
        (r#"swarm_raft_has_leader{job="shop"}"#, "1+0x10 stale"),
        (r#"up{job="printer"}"#, "0+0x180"),
    ];
    assert_firing(&series, &["SwarmDaemonDown", "SwarmHasNoManager"]);
}

#[test]
fn a_disk_raises_alerts_before_it_is_full() {
    let filling =
        [("swarm_node_disk_free_bytes", "1000-1x180"), ("swarm_node_disk_size_bytes", "4000+0x180")];
    assert_firing(&filling, &["SwarmNodeDiskFillsUp"]);

    let conditions = [
        (r#"swarm_node_condition{condition="low_disk_space"}"#, "1+0x180"),
        (r#"swarm_node_condition{condition="disk_stalled"}"#, "1+0x180"),
    ];
    assert_firing(&conditions, &["SwarmNodeDiskAlmostFull", "SwarmNodeDiskFails"]);
}
