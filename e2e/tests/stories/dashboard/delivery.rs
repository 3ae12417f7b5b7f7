//! An operator creates stacks in the browser, from a pasted file and from a repository, and keeps them up to date.

use e2e::browser::{Browser, ENTER, TAB};
use e2e::git::Repository;
use e2e::{Host, Lab};

use super::data::check_layout;
use super::pages::confirm;
use super::{SITE, swarm_and_laptop, visit};

const PROJECT: &str = "
services:
  web:
    image: ${IMAGE}
    stop_grace_period: 0s
    deploy: { update_config: { monitor: 100ms } }
";

#[test]
fn an_operator_creates_stacks_and_keeps_them_up_to_date() {
    let lab = swarm_and_laptop("dashboard-delivery", 1, 0);
    let manager = lab.host(1);
    manager.sh("swarmctl dashboard").ok();

    let browser = Browser::start(lab.host(2));
    let token =
        manager.sh("swarmctl token create --role operator --stack blog --stack job --stack shop ada").ok();
    browser.open(&format!("{SITE}/stacks#login={token}"));

    paste_a_file(&browser, &lab);
    update_an_image(&browser, &lab);
    see_a_first_deploy_fail(&browser, &lab);

    let repository = Repository::create(&lab, "project");
    let first = push(&repository, &PROJECT.replace("${IMAGE}", &lab.web_image()));
    follow(&browser, manager, &repository.url(), &first);
    return_to_git(&browser, manager);
    see_a_bad_commit(&browser, &repository);

    let addresses = browser.eval("return performance.getEntriesByType('resource').map(it => it.name).join()");
    assert!(
        !["git%3A", "IMAGE"].iter().any(|private| addresses.to_string().contains(private)),
        "{addresses}"
    );
    browser.assert_no_errors();
}

/// Returns the commit as pages show it.
fn push(repository: &Repository<'_>, project: &str) -> String {
    repository.sh("mkdir -p deploy");
    std::fs::write(repository.folder().join("deploy/compose.yaml"), project).unwrap();
    repository.push()[..8].into()
}

fn show_the_plan(browser: &Browser<'_>, selector: &str, text: &str) {
    browser.click("dialog form:not([aria-busy]) .before-plan", "Show the plan");
    browser.wait_text(selector, text);
}

fn deploy(browser: &Browser<'_>, stack: &str) {
    browser.click("dialog form:not([aria-busy]) .after-plan", "Deploy");
    browser.wait_text("h1", stack);
    browser.wait_text(".heading .badge", "healthy");
}

fn paste_a_file(browser: &Browser<'_>, lab: &Lab) {
    browser.click("a.button", "New from a file");
    browser.wait_text("dialog[open]", "Deploy a Compose file");
    browser.press(&["blog", TAB].concat());
    browser.paste(PROJECT);
    show_the_plan(browser, "dialog .error", "image");

    browser.click("textarea[name=env]", "");
    browser.paste(&format!("IMAGE={}", lab.publish_web("blog", "1")));
    show_the_plan(browser, ".plan", "create service blog_web");
    browser.wait_text("dialog pre", "swarmctl stack deploy --atomic blog -c <file>");
    check_layout(browser, "new-stack-file");

    // A plan is only for the input that it was made from.
    browser.click("textarea[name=env]", "");
    browser.press(ENTER);
    browser.wait_text(".plan:empty", "");
    show_the_plan(browser, ".plan", "create service blog_web");
    assert_eq!(lab.host(1).sh("swarmctl service ls -q").ok(), "");

    deploy(browser, "blog");
    lab.host(1).sh("swarmctl stack history --authors blog").prints("ada");
}

fn update_an_image(browser: &Browser<'_>, lab: &Lab) {
    lab.publish_web("blog", "2");
    browser.click("a.button", "Check images");
    confirm(browser, "swarmctl stack outdated blog");
    browser.wait_text("[data-key='Newer images'] td", "blog_web");
    check_layout(browser, "stack-newer-images");

    visit(browser, "/stacks", "td", "1 newer image");
    browser.click("td a", "blog");
    browser.click("a.button", "Update images");
    confirm(browser, "swarmctl stack outdated --update blog");
    browser.wait_no_text("h2", "Newer images");
    visit(browser, "/stacks/blog/history", "tr", "Revision 2deployed");
}

fn see_a_first_deploy_fail(browser: &Browser<'_>, lab: &Lab) {
    visit(browser, "/stacks?action=file", "dialog[open]", "Deploy a Compose file");
    browser.press(&["job", TAB].concat());
    browser.paste(&format!("services: {{ web: {{ image: '{}', command: absent }} }}", lab.web_image()));
    show_the_plan(browser, ".plan", "create service job_web");

    browser.click("dialog form:not([aria-busy]) .after-plan", "Deploy");
    lab.host(1).wait_output("swarmctl stack history job", "rollback to nothing");
    visit(browser, "/stacks", "h1", "Stacks");
    browser.click("td a", "job");
    browser.wait_text(".callout", "absent");
    check_layout(browser, "stack-failed");
}

fn follow(browser: &Browser<'_>, manager: &Host, url: &str, commit: &str) {
    visit(browser, "/stacks?action=repository", "dialog[open]", "Follow a repository");
    browser.press(&["shop", TAB, url, TAB, "mai", TAB, TAB, "deploy"].concat());
    show_the_plan(browser, "dialog .error", "branch mai");

    browser.click("input[name=branch]", "");
    browser.press("n");
    show_the_plan(browser, ".plan", &format!("The plan for commit {commit}"));
    browser.wait_text(".plan", "create service shop_web");
    browser.wait_text(".plan .callout", "not encrypted");
    browser.wait_text("dialog pre", "swarmctl stack follow shop --branch main --path deploy --git <url>");
    check_layout(browser, "new-stack-git");
    assert!(!manager.sh("swarmctl stack follow ls").ok().contains("shop"));

    deploy(browser, "shop");
    browser.wait_text("[data-key=Git] .badge", "deployed");
    browser.wait_text(".heading .commit", commit);
    visit(browser, "/stacks/shop/history", "td .commit", commit);
    visit(browser, "/stacks", "tr", &format!("shophealthy{commit}"));
    check_layout(browser, "stacks");
}

fn return_to_git(browser: &Browser<'_>, manager: &Host) {
    manager.sh("swarmctl service update -d --env-add DEBUG=1 shop_web").ok();
    visit(browser, "/stacks/shop", "[data-key=Git] dd", "DEBUG");
    check_layout(browser, "stack-differs");

    browser.click("a.button", "Sync");
    browser.wait_text("dialog p", "replaces these changes by hand");
    confirm(browser, "swarmctl stack sync shop");
    browser.wait_text("[data-key=Git] .badge", "deployed");
    assert!(!manager.sh("swarmctl service inspect -f '{{json .Spec}}' shop_web").ok().contains("DEBUG"));
}

fn see_a_bad_commit(browser: &Browser<'_>, repository: &Repository<'_>) {
    let commit = push(repository, "services: { web: { <b>: 1 } }");
    browser.click("a.button", "Sync");
    confirm(browser, "swarmctl stack sync shop");
    browser.wait_text("[data-key=Git] .badge", "failed");
    browser.wait_text("[data-key=Git] dd", &commit);
    browser.wait_text("[data-key=Git] dd", "<b>");

    browser.click("a.button", "Unfollow");
    confirm(browser, "swarmctl stack unfollow shop");
    browser.wait_no_text("h2", "Git");
}
