//! People sign in through a real OIDC provider.

use e2e::browser::{Browser, ENTER};
use e2e::{Background, Host};

use super::data::check_layout;
use super::{SITE, swarm_and_laptop, terminal, visit};

const OTHER_SITE: &str = "https://192.168.77.12:2378";
const PROVIDER: &str = "https://192.168.77.13:4593";
const SERVICES: &str = "
    swarmctl service create -d --name shop_web --label com.docker.stack.namespace=shop $IMG
    swarmctl service create -d --name shop_agent --label com.docker.stack.namespace=shop --cap-add NET_ADMIN $IMG
    swarmctl service create -d --name ledger --replicas 0 $IMG";

#[test]
fn a_person_gets_the_role_of_a_group_and_tokens_outlast_the_provider() {
    let lab = swarm_and_laptop("dashboard-oidc", 2, 0);
    let manager = lab.host(1);
    let laptop = lab.host(3);
    manager.sh(SERVICES).ok();

    let folder = lab.folder().join("provider");
    let provider = start_provider(laptop, &folder.to_string_lossy());
    connect(manager);

    let browser = Browser::start(laptop);
    a_person_without_a_role_is_told_why(&browser, manager);

    manager.sh("swarmctl oidc grant --role viewer staff").ok();
    manager.sh("swarmctl oidc rm").fails("use --force");
    manager.sh("swarmctl oidc grant --role operator --stack shop --allow-exec 'shop team'").ok();
    sign_in_again(&browser, OTHER_SITE);
    browser.wait_text(".account", "adaoperator of shop");
    browser.wait_no_text("td", "ledger");
    commands_are_limited_and_audited(&browser, manager);

    manager.sh("swarmctl oidc revoke 'shop team' 2>&1").prints("Ended 1 session");
    sign_in_again(&browser, SITE);
    browser.wait_text(".account", "adaviewer");

    drop(provider);
    without_the_provider(&browser, manager);
}

/// Its user `ada` is in the groups `staff` and `shop team`.
fn start_provider(host: &Host, folder: &str) -> Background {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stories/dashboard/glewlwyd.sh");
    let glewlwyd = format!("mkdir -p {folder} && cd {folder} && exec env ADDRESS={} {script}", host.addr());

    let server = host.start_program("sh", &["-c", &format!("{glewlwyd} serve")]);
    host.wait_output(&format!("curl -sSk --noproxy '*' {PROVIDER}/config"), "api_prefix");
    host.sh(&format!("{glewlwyd} populate {SITE}/oidc/callback {OTHER_SITE}/oidc/callback")).ok();
    server
}

fn connect(manager: &Host) {
    let set = format!(
        "echo wrong | swarmctl oidc set --issuer {PROVIDER}/api/oidc --client-id swarm --client-secret-file - \
         --dashboard-url {SITE},{OTHER_SITE}"
    );

    manager.sh("swarmctl dashboard").ok();
    manager.sh(&set).fails("give --ca");
    manager.sh(&format!("{set} --ca provider/cert.pem")).prints(&format!("{SITE}/oidc/callback"));
}

fn a_person_without_a_role_is_told_why(browser: &Browser<'_>, manager: &Host) {
    browser.open(SITE);
    browser.click("button", "Sign in with 192.168.77.13");
    for (field, text) in [("#username", "ada"), ("#password", "lab-password")] {
        browser.click(field, "");
        browser.press(text);
    }
    browser.press(ENTER);
    browser.click("button", "Continue");
    browser.wait_text(".login .error", "does not accept the swarm's client id or secret");

    // As Notepad saves it.
    manager.sh(r"printf '\357\273\277lab-client-secret\r\n' | swarmctl oidc set --client-secret-file -").ok();
    browser.click("button", "Sign in with");
    browser.click("button", "Continue");
    browser.wait_text(".login .error", "No group of ada (staff, shop team) has a role");
    check_layout(browser, "login");

    manager.wait_output("swarmctl audit refused", "user ada");
    assert_eq!(manager.files_containing("lab-client-secret"), [""; 0]);
}

/// The provider remembers the person, and the dashboard remembers the page.
fn sign_in_again(browser: &Browser<'_>, site: &str) {
    browser.open(&format!("{site}/services"));
    browser.click("button", "Sign in with");
    browser.click("button", "Continue");
    browser.wait_text("td", "shop_web");
}

fn commands_are_limited_and_audited(browser: &Browser<'_>, manager: &Host) {
    for (service, result) in [("shop_web", "exit code 0"), ("shop_agent", "needs the role admin")] {
        let task = &manager.wait_running(service, 1)[0];
        visit(browser, &format!("/tasks/{}", task.id), "h1", service);
        terminal::open(browser, "uptime");
        browser.wait_text(".console", result);
    }
    manager.wait_output("swarmctl audit 'sh -c uptime'", "user ada");
}

fn without_the_provider(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/nodes", "td", "h2");
    manager.sh("swarmctl oidc inspect").prints("staff: viewer");
    manager.sh("swarmctl token revoke user:ada").ok();

    visit(browser, "/tokens", "h1", "Log in");
    browser.click("button", "Sign in with");
    browser.wait_text(".login .error", "Cannot reach the provider");

    browser.click("input[name=token]", "");
    browser.press(&(manager.sh("swarmctl token create --role admin emergency").ok() + ENTER));
    browser.wait_text("section tr", "staffviewerall");
    check_layout(browser, "tokens");
}
