//! The steps of a story that change the routes of the stack `shop`, whose service `web` has `shop.internal`.

use e2e::Host;
use e2e::browser::{Browser, TAB};

use super::data::check_layout;
use super::pages::confirm;
use super::visit;

pub fn add_and_change(browser: &Browser<'_>, manager: &Host) {
    add_a_protected_route(browser, manager);
    maintain_and_renew(browser, manager);
    shift_requests(browser, manager);
}

fn add_a_protected_route(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/routes", "td[data-title=Access]", "everybody");
    browser.click("a.button", "Add route");
    browser.wait_text("dialog[open]", "Add a route");
    browser.press(&["shop.internal/admin", TAB, TAB, "80", TAB, TAB, "10.0.0.0/8"].concat());
    browser.wait_text("dialog pre", "10.0.0.0/8");
    check_layout(browser, "new-route");
    confirm(browser, "swarmctl service update shop_web --route-add shop.internal/admin:80,allow=10.0.0.0/8");

    browser.wait_text("td[data-title=Access]", "allow");
    manager.sh("swarmctl route ls | grep /admin").prints("allow");
    visit(browser, "/", "[data-key=Sites] td[data-title=Access]", "allow");
    check_layout(browser, "overview-sites");

    manager.sh("swarmctl service update -d --route-add shop.internal:80,allow=10.0.0.0/8 shop_web").ok();
    visit(browser, "/services/shop_web?action=rollback", ".preview .callout", "keeps a protection");
    manager.sh("swarmctl service update -d --route-add shop.internal:80 shop_web").ok();
}

fn maintain_and_renew(browser: &Browser<'_>, manager: &Host) {
    let status = format!(
        "curl -sk --noproxy '*' -o /dev/null -w '%{{http_code}}' --resolve shop.internal:443:{} https://shop.internal",
        manager.addr()
    );

    visit(browser, "/routes/shop.internal", "h1", "shop.internal");
    browser.click("a.button", "Begin maintenance");
    confirm(browser, "swarmctl route maintenance on shop.internal");
    browser.wait_text("td[data-title=Access]", "maintenance");
    manager.wait_output(&status, "503");
    check_layout(browser, "route-maintenance");

    browser.click("a.button", "End maintenance");
    confirm(browser, "swarmctl route maintenance off shop.internal");
    manager.wait_output(&status, "200");

    browser.click("a.button", "Renew certificate");
    confirm(browser, "swarmctl route renew shop.internal");
    browser.wait_text("#notice", "is renewed");
}

fn shift_requests(browser: &Browser<'_>, manager: &Host) {
    manager
        .sh("swarmctl service create -d --name shop_next --label com.docker.stack.namespace=shop --replicas 0 \
                 --route shop.internal:80,weight=0 $IMG")
        .ok();

    browser.click("a.button", "Set weights");
    browser.wait_text("dialog pre", "shop_next=0 shop_web=100");
    browser.press("shop_next=25");
    confirm(browser, "swarmctl route weight shop.internal shop_next=25");
    browser.wait_text("td[data-title=Access]", "weight=25");
    manager.sh("swarmctl service rm shop_next").ok();
}
