//! An admin runs commands in a task, frees disk space, and revokes a token.

use e2e::Host;
use e2e::browser::{Browser, ENTER};

use super::data::check_layout;
use super::{log_in, swarm_and_laptop, visit};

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
    run_commands(&browser, manager);
    free_space(&browser, manager, worker);
    remove_an_image(&browser, manager);
    revoke_a_token(&browser, manager);
    browser.assert_no_errors();
}

pub fn run(browser: &Browser<'_>, command: &str) {
    browser.wait_text(".console:not([aria-busy])", "");
    browser.eval("document.querySelector('.console input').select()");
    browser.press(&[command, ENTER].concat());
}

fn run_commands(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/services/web", "h1", "web");
    browser.click("td a", "Exec");

    run(browser, r"seq 200000 >/data/f; printf '\033[31m<b>\033[0m'; exit 3");
    browser.wait_text("#transcript .exit", "exit code 3");
    browser.wait_text("#transcript .red", "<b>");
    manager.wait_output("swarmctl audit 'seq 200000'", "session root@h1");

    run(browser, "(printf wait; sleep 987) | cat");
    browser.wait_text("#transcript .partial", "wait");
    browser.click("#stop:enabled", "Stop");
    browser.wait_text("#transcript .exit", "exit code 143");
    manager.wait_output("swarmctl task top web | grep 'sleep 987' || echo gone", "gone");

    browser.click("option", "No shell");
    run(browser, "ls -l '/data'");
    browser.wait_text("#transcript .exit", "exit code 0");
    run(browser, "absent");
    browser.wait_text(".console", "not found");
    check_layout(browser, "console");

    run(browser, "sh -c 'until rm /go; do sleep 0.2; done; seq 50000; touch /finished'");
    browser.wait_text("#stop:enabled", "");
    visit(browser, "/services", "h1", "Services");
    manager.wait_output("swarmctl task exec web sh -c 'touch /go; ls /'", "finished");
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
