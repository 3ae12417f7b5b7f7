//! An operator whose token covers one stack does a day's work on it in the browser.

use e2e::browser::{Browser, ENTER, TAB};
use e2e::{Host, Lab};

use super::data::check_layout;
use super::pages::confirm;
use super::{SITE, routes, visit};

const PROJECT: &str = r#"
services:
  web:
    image: $IMG
    environment: { LEVEL: info, PASSWORD: hunter2 }
    secrets: [key]
    configs: [site]
    volumes: ["data:/data"]
    deploy:
      replicas: 2
      resources: { limits: { memory: 64M } }
      update_config: { monitor: 100ms, parallelism: 0 }
    x-swarmd: { routes: "shop.internal:80" }
secrets: { key: { environment: IMG } }
configs: { site: { content: "\n<b>listen</b> 80\n" } }
volumes: { data: }
"#;

#[test]
fn an_operator_runs_a_stack_without_its_files() {
    let mut lab = Lab::swarm_with("dashboard-stack", 1, 0, "--dispatcher-heartbeat 2s");
    lab.add_host();
    let manager = lab.host(1);
    std::fs::write(lab.folder().join("shop.yaml"), PROJECT).unwrap();
    manager.sh("swarmctl stack deploy --detach -c shop.yaml shop && swarmctl dashboard").ok();

    let browser = Browser::start(lab.host(2));
    let token = manager.sh("swarmctl token create --role operator --stack shop ada").ok();
    browser.open(&format!("{SITE}/stacks/shop#login={token}"));
    browser.wait_text(".heading .badge", "healthy");
    browser.wait_text("[data-key=Sites] td", "https://shop.internal");
    browser.wait_text("[data-key=Volumes] td", "shop_data");

    replace_a_secret(&browser, &lab);
    change_a_variable(&browser, manager);
    roll_back(&browser, manager);
    create_and_edit_configs(&browser, manager);
    routes::add_and_change(&browser, manager);

    visit(&browser, "/services/shop_web", "td[data-title=Memory]", "/ 64");
    browser.wait_text("dd", "limits (memory=64M)");
    browser.eval("document.querySelector('[data-key=Settings]').scrollIntoView()");
    check_layout(&browser, "service-settings");

    stop_start_and_remove(&browser, manager);
    browser.assert_no_errors();
}

fn replace_a_secret(browser: &Browser<'_>, lab: &Lab) {
    let file = lab.folder().join("key");
    std::fs::write(&file, b"\xff\0+&\r\n%").unwrap();

    browser.click(".tabs a", "Variables");
    browser.click("[data-key=Secrets] a.button", "Replace");
    browser.click("dialog button", "Replace");
    browser.wait_text("dialog .error", "cannot be empty");
    browser.choose_file(&file);
    check_layout(browser, "secret-dialog");
    confirm(browser, "swarmctl secret update shop_key <file>");

    browser.wait_text(".callout li", "Secret shop_key: version 2");
    check_layout(browser, "stack-variables");
    lab.host(1).wait_output("swarmctl task exec shop_web.1 xxd -p /run/secrets/key", "ff002b260d0a25");

    visit(
        browser,
        "/services/shop_web?action=rollback",
        ".preview",
        "shop_key goes back from version 2 to version 1",
    );
    check_layout(browser, "service-rollback");
    visit(browser, "/stacks/shop/variables", "td", "LEVEL");
}

fn change_a_variable(browser: &Browser<'_>, manager: &Host) {
    browser.click("td a.button", "Change");
    browser.wait_text("dialog textarea:focus", "");
    browser.press(&["top/secret +1 {{name}} {{.Node.ID}}", ENTER, "end", ENTER].concat());
    confirm(browser, "swarmctl stack env --stack shop --service shop_web LEVEL=<value>");

    browser.click(".tabs a", "History");
    browser.wait_text("tr", "Revision 3deployedSet LEVELsession ada");
    browser.wait_text(".source ins", "[changed]");
    browser.wait_no_text("main", "hunter2");
    browser.click("a.button", "Show values");
    browser.wait_text(".source ins", "top/secret +1");
    check_layout(browser, "stack-history");

    let addresses = browser.eval("return performance.getEntriesByType('resource').map(it => it.name).join()");
    assert!(!addresses.to_string().contains("=top"), "{addresses}");
    manager
        .sh(r#"swarmctl task exec shop_web.1 sh -c 'echo "[$LEVEL]"'"#)
        .prints("[top/secret +1 {{name}} {{.Node.ID}}\nend\n]");
    manager.sh("swarmctl stack show --diff shop 2").prints("+     x-version: 2");
    manager
        .sh(r#"LEVEL=$'top/secret +1 {{"{{"}}name}} {{"{{"}}.Node.ID}}\nend\n' swarmctl stack env --stack shop LEVEL"#)
        .prints("is up to date");
    manager.sh("swarmctl audit | grep 'stack env' | grep -v top/secret").prints("ada");

    visit(browser, "/stacks/shop/variables?values=shown", "td", r"+1 {{name}} {{.Node.ID}}\nend\n");
    visit(browser, "/stacks/shop/history?values=shown", "tr", "Revision 3");
}

fn roll_back(browser: &Browser<'_>, manager: &Host) {
    manager.sh("swarmctl stack rollback --dry-run shop 1").prints("update secret shop_key");
    manager.sh("swarmctl stack rollback --dry-run shop 1").prints("back to revision 1");
    browser.click("a.button", "Roll back to 1");
    browser.wait_text(".preview td", "environment.LEVEL");
    browser.wait_text(".preview ins", "LEVEL: info");
    check_layout(browser, "stack-rollback");
    manager.sh("swarmctl stack history shop | grep 'set LEVEL$'").ok();
    manager.sh("swarmctl stack history --authors shop").prints("AUTHOR");

    confirm(browser, "swarmctl stack rollback shop 1");
    browser.wait_text("tr", "Revision 4deployed");
    manager.sh("swarmctl stack show shop").prints("LEVEL: info");
}

fn create_and_edit_configs(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/configs?action=create", "dialog[open]", "Create a config");
    browser.press(&["shop_motd", TAB, ENTER, "<b>open"].concat());
    confirm(browser, "swarmctl config create shop_motd <file>");

    browser.click("td a", "shop_motd");
    browser.wait_text(".source", "<b>open");
    browser.click("a.button", "Replace");
    browser.click("dialog textarea", "");
    browser.eval("document.activeElement.selectionStart = 99");
    browser.press("!");
    confirm(browser, "swarmctl config update shop_motd <file>");
    manager
        .sh("swarmctl config inspect shop_motd | jq '.[0].Spec.Data | @base64d'")
        .prints(r#""\n<b>open!""#);

    keep_a_draft(browser, manager);
    browser.click("a.button", "Remove");
    confirm(browser, "swarmctl config rm shop_motd");
    browser.wait_no_text("td", "shop_motd");
    browser.click("td a", "shop_site");
    browser.wait_text("td", "file /site");
    check_layout(browser, "config");
    visit(browser, "/secrets", "tr", "shop_key1shop_web");
}

fn keep_a_draft(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/configs?action=replace&on=shop_motd", "dialog[open]", "makes version 3");
    browser.click("dialog textarea", "");
    browser.press("draft");
    manager.sh("echo a | swarmctl config create -l com.docker.stack.namespace=shop shop_above -").ok();
    manager.sh("echo closed | swarmctl config update shop_motd -").ok();

    browser.wait_text("dialog[open]", "makes version 4");
    browser.click("dialog button", "Replace");
    browser.wait_text("dialog .error", "has changed to version 3");
    assert!(browser.eval("return document.querySelector('textarea').value").to_string().contains("draft"));
    visit(browser, "/configs/shop_motd", ".source", "closed");
}

fn stop_start_and_remove(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/stacks/shop", "td", "shop_data");
    browser.click("a.button", "Stop");
    confirm(browser, "swarmctl stack stop --stack shop");
    browser.wait_text(".heading .badge", "stopped");
    browser.click("a.button", "Start");
    confirm(browser, "swarmctl stack start --stack shop");
    manager.wait_running("shop_web", 2);

    browser.click("a.button", "Remove");
    browser.wait_text("dialog[open]", "Remove shop?");
    browser.press(&["sho", ENTER].concat());
    browser.wait_text("dialog .error", "Nothing was removed");
    browser.press(&["p", TAB, "D"].concat());
    browser.wait_text("dialog p", "deletes these volumes: shop_data.");
    confirm(browser, "swarmctl stack rm --volumes shop");
    browser.wait_text(".empty", "No stacks yet");
    manager.sh("! swarmctl volume ls | grep shop_data").ok();
}
