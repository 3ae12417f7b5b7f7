//! An admin opens a shell in a task, frees disk space, and revokes a token.

use e2e::Host;
use e2e::browser::{Browser, ENTER};

use super::data::check_layout;
use super::{log_in, swarm_and_laptop, terminal};

#[test]
fn an_admin_runs_commands_and_cleans_up() {
    let lab = swarm_and_laptop("dashboard-admin", 1, 1);
    let manager = lab.host(1);
    let worker = lab.host(2);

    manager.sh("swarmctl service create -d --name web --constraint node.hostname==h2 --mount src=data,dst=/data $IMG").ok();
    manager.sh("swarmctl pull $IMG && docker tag $IMG ${IMG%/*}/ledger:2 && swarmctl image push --swarm ${IMG%/*}/ledger:2").ok();
    worker
        .sh(&format!("swarmctl pull {} && docker create --name private $IMG", lab.publish_web("old", "9")))
        .ok();

    let browser = log_in(lab.host(3), manager);
    terminal::run_commands(&browser, manager);
    terminal::needs_a_valid_token(&browser, manager);
    free_space(&browser, manager, worker);
    remove_an_image(&browser, manager);
    revoke_a_token(&browser, manager);
    browser.assert_no_errors();
}

fn free_space(browser: &Browser<'_>, manager: &Host, worker: &Host) {
    manager.sh("swarmctl node df --verbose --format '{{.Volumes}}' h2").prints("1.2");
    browser.click("nav a", "Disk space");
    browser.wait_text("tr:has(.meter)", "h2");
    check_layout(browser, "disks");

    browser.click("td a", "h2");
    browser.wait_text(".disk-usage tr", "datain use1.2");
    browser.wait_text(".disk-usage tr", "/old");
    browser.wait_no_text(".disk-usage", "private");
    check_layout(browser, "disk");

    browser.click(".button", "Prune images");
    browser.click("dialog select", "");
    browser.press(&["A", ENTER].concat());
    browser.wait_text("dialog pre", "swarmctl image prune --node h2 --all");
    browser.click("dialog button", "Prune images");
    browser.wait_text("#notice", "has freed");
    browser.wait_no_text(".disk-usage tr", "/old");
    assert!(!worker.sh("swarmctl image ls").ok().contains("/old"));
}

fn remove_an_image(browser: &Browser<'_>, manager: &Host) {
    browser.click("nav a", "Images");
    browser.wait_text("td", "held by");
    check_layout(browser, "images");

    browser.click("td .button", "Remove");
    browser.wait_text("dialog pre", "swarmctl image rm --swarm");
    browser.click("dialog button", "Remove");
    browser.wait_text("#notice", "is removed");
    assert!(!manager.sh("swarmctl image ls --swarm").ok().contains("ledger:2"));
}

fn revoke_a_token(browser: &Browser<'_>, manager: &Host) {
    manager.sh("swarmctl token create --role operator ci >ci.token").ok();

    browser.click("nav a", "Tokens");
    browser.click("td .button", "Revoke");
    browser.wait_text("dialog pre", "swarmctl token revoke ci");
    browser.click("dialog button", "Revoke");
    browser.wait_text("#notice", "is revoked");
    manager.sh("swarmctl -H https://192.168.77.11 --token-file ci.token service ls").fails("revoked");
}
