//! An operator moves, backs up and promotes a volume in the browser, and the metrics follow.

use std::path::Path;

use e2e::browser::{Browser, ENTER};
use e2e::s3::S3;
use e2e::{Host, Lab, TIMEOUT, wait};

use super::pages::confirm;
use super::{log_in, visit};

const PROJECT: &str = r#"
services:
  db:
    image: $IMG
    volumes: ["data:/data"]
    healthcheck: { test: "ls /data", interval: 1s }
    deploy:
      update_config: { monitor: 1s }
volumes: { data: }
"#;

#[test]
fn an_operator_protects_a_volume() {
    let mut lab = Lab::new("dashboard-data", 2);
    lab.hosts().iter().for_each(|host| host.launch_with_more(&["--metrics-addr", "127.0.0.1:9323"]));
    lab.form(1, "");
    lab.add_host();
    let h1 = lab.host(1);
    let s3 = S3::start(&lab);
    s3.add_target(h1, "offsite");

    std::fs::write(lab.folder().join("shop.yaml"), PROJECT).unwrap();
    h1.sh("swarmctl node update --availability pause h2
           swarmctl stack deploy -c shop.yaml shop
           swarmctl node update --availability active h2
           swarmctl task exec shop_db sh -c 'head -c 8000000 /dev/urandom >/data/table'
           swarmctl backup create --stack shop --schedule '0 3 29 2 *' --keep daily=7,weekly=4")
        .ok();

    let browser = log_in(lab.host(3), h1);
    abort_a_move_and_repeat_it(&browser, h1);
    back_up_and_verify(&browser, h1);
    promote_a_standby(&browser, h1);
    visit(&browser, "/stacks/shop", "[data-key=Backups] td", "complete");
    check_layout(&browser, "stack-with-backups");
    browser.assert_no_errors();
    a_viewer_of_the_stack_gets_no_buttons(&browser, h1);
}

fn abort_a_move_and_repeat_it(browser: &Browser<'_>, manager: &Host) {
    manager.sh("swarmctl volume move --detach --rate-limit 10k shop_data h2").ok();
    visit(browser, "/volumes", "td:has(.meter)", " of ");
    check_layout(browser, "volumes");
    browser.click("td a", "Move of shop_data");
    browser.click("a.button", "Abort");
    confirm(browser, "swarmctl volume operation cancel");
    browser.wait_text(".heading .badge", "cancelled");

    browser.click("dd a", "shop_data");
    browser.click("a.button", "Move");
    browser.wait_text("dialog[open]", "away from h1");
    browser.press("h2");
    confirm(browser, "swarmctl volume move shop_data h2");
    browser.wait_text("tr", "to h2done");
    browser.wait_text("tr", "replacedh1");
    wait_metric(manager, r#"operations{kind="move",state="done"} 1"#);
}

/// restic has a low priority, so it is slow beside a browser.
#[track_caller]
fn wait_for_backup(manager: &Host, expected: &str) {
    wait(expected, 4 * TIMEOUT, || {
        let listed = manager.sh("swarmctl backup ls --format '{{.Status}} {{.Verified}}'");
        if listed.stdout.trim() == expected { Ok(()) } else { Err(listed) }
    });
}

fn back_up_and_verify(browser: &Browser<'_>, manager: &Host) {
    browser.click("a.button", "Back up now");
    confirm(browser, "swarmctl backup create --target offsite --volume shop_data");
    wait_for_backup(manager, "complete");
    visit(browser, "/backups", "tr", "volume shop_datacomplete");
    check_layout(browser, "backups");

    browser.click("td a", "");
    browser.click("a.button", "Verify");
    confirm(browser, "swarmctl backup verify");
    wait_for_backup(manager, "complete passed");
    browser.wait_text("dd .badge", "passed");
    check_layout(browser, "backup");
    for event in ["backup", "verification"] {
        wait_metric(manager, &format!("last_{event}_timestamp_seconds.*shop_data.* [1-9]"));
    }
}

fn promote_a_standby(browser: &Browser<'_>, manager: &Host) {
    manager.sh("swarmctl volume update --standby 1 shop_data").ok();
    visit(browser, "/volumes/shop_data", "tr", "h1fresh");
    check_layout(browser, "volume");
    wait_metric(manager, r#"standby_age_seconds.*node="h1""#);

    browser.click("a.button", "Promote standby");
    browser.wait_text("dialog[open]", "Do not promote");
    check_layout(browser, "promote");
    browser.press("P");
    confirm(browser, "swarmctl volume promote --node h1 --force shop_data");
    browser.wait_text(".facts", "Nodeh1");
}

fn a_viewer_of_the_stack_gets_no_buttons(browser: &Browser<'_>, manager: &Host) {
    browser.click("[data-command=log-out]", "");
    browser.click("input[name=token]", "");
    browser.press(&(manager.sh("swarmctl token create --role viewer --stack shop ada").ok() + ENTER));
    browser.wait_text("h1", "Overview");

    for (address, text) in
        [("/operations", "cancelled"), ("/backups", "daily=7"), ("/volumes/shop_data", "replaced")]
    {
        visit(browser, address, "td", text);
        browser.wait_no_text("a.button", "");
    }
}

/// Also saves pictures, because the swarm of `make screenshots` has no backups.
pub(super) fn check_layout(browser: &Browser<'_>, name: &str) {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
    std::fs::create_dir_all(&folder).unwrap();
    // The notice of the last action may or may not still cover a link.
    browser.eval("document.getElementById('notice').textContent = ''");

    for (variant, width) in [("phone", 375), ("light", 1360)] {
        browser.resize(width, 900);
        browser.save_screenshot(&folder.join(format!("{name}-{variant}.png")));
        browser.assert_accessible();
    }
}

#[track_caller]
fn wait_metric(manager: &Host, pattern: &str) {
    let scrape = "curl -fsS --noproxy '*' 127.0.0.1:9323/metrics";
    manager.wait_output(&format!("{scrape} | grep '^swarm_volume_{pattern}'"), "swarm_volume_");
}
