//! The pages show the swarm as it changes, and operators act on it.

use e2e::browser::{Browser, ENTER, ESCAPE, TAB};
use e2e::{Host, Lab};

use super::data::check_layout;
use super::{SITE, log_in, swarm_and_laptop, visit};

const MARKUP: &str = "<img src=x onerror=alert(1)>";
const PROJECT: &str = r#"
services:
  web:
    image: $IMG
    ports: ["8080:80"]
    deploy:
      labels: { note: "<img src=x onerror=alert(1)>", swarmd.routes: "shop.internal:80" }
      update_config: { monitor: 1s }
  db:
    image: $IMG
    volumes: ["data:/data"]
    deploy:
      placement: { constraints: [node.hostname==h1] }
      update_config: { monitor: 1s }
volumes: { data: }
"#;

fn deploy(lab: &Lab) {
    std::fs::write(lab.folder().join("shop.yaml"), PROJECT).unwrap();
    lab.host(1).sh("swarmctl stack deploy -c shop.yaml shop").ok();
}

#[test]
fn an_operator_finds_problems_and_acts_on_them() {
    let lab = swarm_and_laptop("dashboard-actions", 1, 1);
    let h1 = lab.host(1);
    let browser = log_in(lab.host(3), h1);
    browser.wait_text(".empty", "Nothing runs here yet");

    deploy(&lab);
    h1.sh("swarmctl service create -d --name gpu --constraint node.labels.gpu==yes $IMG").ok();
    browser.wait_text(".problems li", "relax the service's constraints");
    browser.click(".problems a", "gpu");
    browser.wait_text("td", "No suitable node");
    h1.sh("swarmctl service rm gpu").ok();
    browser.click(".empty a", "Back to the overview");
    browser.wait_text(".verdict", "All is well");

    scale_by_keyboard(&browser, h1);
    update_and_go_back(&browser, &lab);
    the_map_follows_a_drain(&browser, h1);

    browser.click("nav a", "Audit log");
    browser.wait_text("tr", "replicas 1 to 2session root@h1192.168.77.13done");

    // By now, the nodes have reported enough samples for the charts.
    every_page_is_accessible_and_keeps_text_as_text(&browser, h1);
    a_phone_shows_the_rest_on_request(&browser);
    browser.assert_no_errors();
    a_viewer_logs_in_with_a_token_until_it_is_revoked(&browser, h1);
}

fn scale_by_keyboard(browser: &Browser<'_>, manager: &Host) {
    browser.click("nav a", "Services");
    browser.wait_text("td", "shop_db");
    browser.press("/WEB");
    browser.wait_no_text("td", "shop_db");
    browser.press(&[TAB, ENTER].concat());
    browser.wait_text("main:focus h1", "shop_web");
    browser.press(&[TAB, TAB, ENTER].concat());
    browser.wait_text("dialog[open]", "Scale shop_web");
    browser.press(&["x", ENTER].concat());
    browser.wait_text("dialog .error", "is not a number");
    browser.press(ESCAPE);
    browser.wait_no_text("dialog", "");
    browser.press(ENTER);
    browser.wait_text("dialog[open]", "Scale shop_web");
    browser.press("2");
    browser.wait_text("dialog pre", "swarmctl service scale shop_web=2");
    browser.press(ENTER);
    manager.wait_running("shop_web", 2);
}

/// Confirms the open dialog, once it shows the command.
pub(super) fn confirm(browser: &Browser<'_>, command: &str) {
    browser.wait_text("dialog pre", command);
    browser.click("dialog button", "");
    browser.wait_no_text("dialog", "");
}

fn update_and_go_back(browser: &Browser<'_>, lab: &Lab) {
    let (manager, image) = (lab.host(1), lab.image("web:2"));
    let inspect = |field: &str| {
        manager.sh(&format!("swarmctl service inspect -f '{{{{.Spec.TaskTemplate.{field}}}}}' shop_web"))
    };
    manager.sh("swarmctl service update -d --update-delay 1h shop_web").ok();
    browser.click("a.button", "Update image");
    browser.wait_text("dialog[open]", "");
    browser.press(&image);
    confirm(browser, &format!("swarmctl service update --image {image} shop_web"));
    browser.wait_text(".rollout", "1 of 2 tasks replaced");
    inspect("ContainerSpec.Image").prints("web:2@sha256:");

    browser.click("a.button", "Roll back");
    confirm(browser, "swarmctl service rollback shop_web");
    inspect("ContainerSpec.Image").prints("web:latest@sha256:");
    manager.sh("swarmctl service update -d --update-delay 0s shop_web").ok();
    browser.click("a.button", "Restart");
    confirm(browser, "swarmctl service update --force shop_web");
    inspect("ForceUpdate").prints("1");
    browser.wait_text("[data-key=History] td", "Restarted");
    browser.wait_text("[data-key=History] td", "Changed update policy");
}

fn the_map_follows_a_drain(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/networks/shop_default", ".map .nodes", "h2");
    browser.wait_text(".map .services", "publishes 8080/tcp");
    browser.click(".member", "shop_web");
    browser.wait_text(".trace", "Now pick the destination");
    browser.click(".member", "shop_db");
    browser.wait_text(".result", "No fault between shop_web and shop_db");
    browser.click("input[name=port]", "");
    browser.press(&["5432", ENTER].concat());
    browser.wait_text(".path .critical", "is broken");

    browser.click(".member", "h2");
    browser.click("a.button", "Drain");
    confirm(browser, "swarmctl node update --availability drain h2");
    visit(browser, "/networks/shop_default", ".map h3", "Nodes reached: 1");
    manager.sh("swarmctl node update --availability active h2; swarmctl service scale -d shop_web=3").ok();
    browser.wait_text(".map .nodes", "h2");
}

fn every_page_is_accessible_and_keeps_text_as_text(browser: &Browser<'_>, h1: &Host) {
    h1.sh(&format!("swarmctl service create -d --name odd --constraint node.hostname==none --label 'com.docker.stack.namespace={MARKUP}' $IMG")).ok();
    visit(browser, "/logs?service=shop_db", ".log", "serving as");
    h1.sh(&format!(r#"swarmctl task exec shop_db sh -c 'printf "{MARKUP}\n" > /proc/1/fd/1'"#)).ok();
    browser.wait_text(".log span", MARKUP);
    browser.press("/ONERROR");
    browser.wait_until("document.querySelectorAll('.log p').length == 1");

    let pages = [
        ("/", ".chart", "CPUs"),
        ("/nodes", "td", "leader"),
        ("/nodes/h1?period=day", "td", "shop_db.1"),
        ("/nodes/h1", "dl", "IPv6 egressno"),
        ("/stacks", "td", MARKUP),
        ("/stacks/shop", "td", "shop_data"),
        ("/stacks/shop/file", ".source", MARKUP),
        ("/services", "td", "odd"),
        ("/services/shop_web", "dd", MARKUP),
        ("/services/shop_db?action=scale&value=0", "dialog", "This stops 1 of its tasks"),
        ("/networks?from=shop_web&to=shop_db&port=1", ".path", "is broken"),
        ("/logs?service=shop_db", ".log", MARKUP),
        ("/events?q=db", "td", "→ running"),
        ("/routes", "td", "https://shop.internal"),
        ("/volumes", "td", "shop_data"),
        ("/networks/shop_default/flows", "h1", "Flows on shop_default"),
        ("/audit", "td", MARKUP),
        ("/services/%3Cimg%3E", ".empty", "There is no service <img>"),
    ];
    for (scheme, width) in [("light", 1360), ("dark", 375)] {
        browser.prefer(scheme);
        browser.resize(width, 800);
        for (address, selector, text) in pages {
            visit(browser, address, selector, text);
            browser.assert_accessible();
            assert_eq!(browser.eval("return document.querySelectorAll('main img').length"), 0, "{address}");
        }
    }

    let foreign =
        format!("return performance.getEntriesByType('resource').some(it => !it.name.startsWith('{SITE}/'))");
    assert_eq!(browser.eval(&foreign), false);
}

fn a_phone_shows_the_rest_on_request(browser: &Browser<'_>) {
    browser.resize(375, 667);
    browser.click(".sidebar button", "More");
    browser.wait_until(
        "[...document.querySelectorAll('.sidebar nav a')].every(it => it.getBoundingClientRect().right <= innerWidth)",
    );
    check_layout(browser, "menu");

    browser.resize(375, 667);
    browser.click("nav a", "Logs");
    browser.wait_until("document.querySelector('.log')?.getBoundingClientRect().top < 0.45 * innerHeight");
    check_layout(browser, "logs");

    browser.resize(375, 667);
    browser.click("button", "Time range");
    browser.click("a", "Last hour");
    browser.wait_text("code", "--since");
    check_layout(browser, "logs-range");
}

fn a_viewer_logs_in_with_a_token_until_it_is_revoked(browser: &Browser<'_>, manager: &Host) {
    browser.click("[data-command=log-out]", "");
    browser.click("input[name=token]", "");
    browser.assert_accessible();
    browser.press(&(manager.sh("swarmctl token create --role viewer --stack shop ada").ok() + ENTER));
    browser.wait_text(".verdict", "All is well");
    manager.sh("swarmctl token revoke ada").ok();
    browser.wait_text("h1", "Log in");
}

#[test]
fn an_open_page_outlives_the_leader_that_has_served_it() {
    let lab = swarm_and_laptop("dashboard-failover", 3, 0);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let browser = log_in(lab.host(4), h1);
    visit(&browser, "/nodes", "tr", "192.168.77.11readyleader");
    h1.kill();
    browser.wait_until(&format!(
        "location.origin != '{SITE}' && location.pathname == '/nodes' && !location.hash"
    ));
    browser.wait_text("tr:has(.critical)", "h1");

    // Without a majority the page says why it is stale, and then recovers where it is.
    let other =
        if browser.eval("return location.hostname") == h2.addr().to_string() { lab.host(3) } else { h2 };
    other.kill();
    browser.wait_text("#connection", "has no leader");
    h1.start();
    browser.wait_text("tr:has(.healthy)", "h1");
    browser.wait_text("#connection:empty", "");
    browser.assert_no_errors();
}
