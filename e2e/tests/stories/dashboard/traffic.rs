//! Requests at all nodes become figures, logs, problems and replicas.

use e2e::browser::Browser;
use e2e::{Host, Lab};

use super::data::check_layout;
use super::{log_in, visit};

/// Nothing listens on the port of `admin`.
const PROJECT: &str = r#"
services:
  web:
    image: $IMG
    x-swarmd:
      routes: ["shop.internal:80,tls=none,log"]
      replicas: 1..2
      scale-on: [requests=2]
  admin:
    image: $IMG
    command: [sh, -c, 'printf "\033[1;31mERROR\033[0m no \033[36mdatabase\033[0m\n"; exec sleep 1d']
    stop_grace_period: 0s
    x-swarmd:
      routes: ["shop.internal/admin:81,tls=none"]
"#;

#[test]
fn requests_become_figures_logs_problems_and_replicas() {
    let mut lab = Lab::new("route-traffic", 2);
    lab.hosts().iter().for_each(|host| host.launch_with_more(&["--metrics-addr", "127.0.0.1:9323"]));
    lab.form(2, "--dispatcher-heartbeat 2s");
    lab.add_host();
    let h1 = lab.host(1);
    let h2 = lab.host(2);
    let laptop = lab.host(3);

    std::fs::write(lab.folder().join("shop.yaml"), PROJECT).unwrap();
    h1.sh("swarmctl stack deploy --detach -c shop.yaml shop
           swarmctl service create -d --name blog --label com.docker.stack.namespace=blog \
               --route shop.internal/blog:80,tls=none,log --replicas 1..2 --scale-on connections=99 $IMG 2>&1")
        .prints("scale on requests");
    h1.wait_running("shop_web", 1);
    h1.wait_running("shop_admin", 1);

    let _load = [(h1, ""), (h2, ""), (h2, "admin"), (h1, "blog")].map(|(entry, path)| {
        let urls = format!("http://{}/{path}?[1-99999]", entry.addr());
        laptop.start_program(
            "curl",
            &["-s", "--noproxy", "*", "--rate", "3/s", "-H", "Host: shop.internal", &urls],
        )
    });
    the_logs_of_all_nodes_are_followed(h1);
    a_stack_sees_only_its_own_requests(h1);

    let browser = log_in(laptop, h1);
    browser.set_time_zone("Asia/Tokyo");
    a_problem_leads_to_its_logs(&browser);
    a_stack_has_one_log(&browser, &lab);
    a_search_finds_the_log_of_a_removed_service(&browser, h1);

    h2.wait_output("swarmctl service ps shop_web 2>&1", "scaled from 1 to 2: requests at");
    let routes = h2.sh("swarmctl route stats --stack shop --format json").objects();
    assert_eq!(routes[0]["Errors"], "100%", "{routes:?}");
    assert!(routes[1]["Traffic"]["P99Seconds"].as_f64() > Some(0.0), "{routes:?}");
    h2.sh("curl -fsS --noproxy '*' 127.0.0.1:9323/metrics >page; promtool check metrics <page; cat page")
        .prints(r#"swarm_route_request_duration_seconds_count{route="shop.internal/admin""#);

    routes_have_graphs(&browser);
    browser.assert_no_errors();
}

fn the_logs_of_all_nodes_are_followed(manager: &Host) {
    for node in ["h1", "h2"] {
        let follow = "swarmctl route logs --follow --tail 0 --service shop_web";
        manager.sh(&format!("grep -m1 ' {node} ' <({follow})")).prints("from 192.168.77.13 to shop_web");
    }

    let errors = "swarmctl route logs --errors --tail 1 http://Shop.Internal/admin/";
    manager.wait_output(errors, "connect_refused: cannot connect");
    let failed = manager.sh(&format!("{errors} --format json")).objects();
    assert_eq!(failed.len(), 1, "{failed:?}");
    assert_eq!(failed[0]["node"], "h2");
    manager.sh(&format!("swarmctl service logs {}", failed[0]["failed_task"])).prints("database");

    manager.sh("swarmctl route logs shop.internal/admin 2>&1").prints("logs only server errors");
    manager.sh("swarmctl route logs blog").fails("use --service blog");
}

fn a_stack_sees_only_its_own_requests(manager: &Host) {
    let token = manager.sh("swarmctl token create --role viewer --stack blog").ok();
    let logs = format!("SWARMCTL_HOST=https://{} SWARMCTL_TOKEN={token} swarmctl route logs", manager.addr());

    manager.wait_output(&logs, "to blog");
    let seen = manager.sh(&format!("{logs} shop.internal")).ok();
    assert!(!seen.contains("shop_"), "{seen}");
}

fn a_problem_leads_to_its_logs(browser: &Browser<'_>) {
    browser.wait_text(".problems li", "listens on port 81");
    check_layout(browser, "traffic-problem");
    browser.click(".problems a[href*=admin]", "Failed requests");
    browser.wait_text(".log .stderr", "connect_refused");
    browser.wait_text(".log .red", "502");
    browser.wait_text(".log", "End of the time range");
    check_layout(browser, "traffic-failed-requests");

    browser.click("nav a", "Overview");
    browser.click(".problems a[href*=admin]", "Logs of that moment");
    browser.wait_text(".log .red.bold", "ERROR");
    browser.wait_until(
        r"/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$/.test(document.querySelector('.log time').textContent)",
    );
}

fn a_search_finds_the_log_of_a_removed_service(browser: &Browser<'_>, manager: &Host) {
    manager
        .sh("swarmctl service create --name shop_seed --label com.docker.stack.namespace=shop \
                    --mode replicated-job $IMG echo Quota exceeded
                swarmctl service rm shop_seed")
        .ok();
    manager.wait_output("swarmctl stack logs --grep Quota shop", "exceeded");

    visit(browser, "/logs?stack=shop&q=quota&until=2120-01-01T00:00:00Z", ".log", "Quota exceeded");
    browser.wait_text(".log b", "shop_seed.");
}

fn a_stack_has_one_log(browser: &Browser<'_>, lab: &Lab) {
    visit(browser, "/logs?stack=shop&until=2020-01-01T00:00:01Z", ".log", "No line matches");
    browser.wait_until("document.querySelector('[name=until]').value == '2020-01-01T09:00:01'");
    browser.eval(
        "const field = document.querySelector('[name=until]');
         field.value = '2120-01-01T09:00';
         field.dispatchEvent(new Event('input', { bubbles: true }))",
    );
    browser.wait_text("code", "swarmctl stack logs -t --until 2120-01-01T00:00:00Z shop");

    browser.click("a", "Last hour");
    browser.wait_text("code", "swarmctl stack logs -t --since");
    browser.wait_text(".log", "no database");

    browser.click("a", "Follow live");
    browser.wait_text("code", "swarmctl stack logs -t -f shop");
    browser.wait_text(".log b", "shop_web.1");
    browser.wait_text(".log b", "shop_admin.1");
    check_layout(browser, "traffic-stack-logs");

    browser.save_downloads_in(lab.folder());
    browser.click("button", "Download");
    lab.host(1).wait_output("cat shop.log", "Z shop_admin.1 | ERROR no database");
}

fn routes_have_graphs(browser: &Browser<'_>) {
    visit(browser, "/routes", "td", "100% fail");
    browser.wait_text(".chart strong", "ms");
    check_layout(browser, "traffic-routes");

    browser.click("td a", "shop.internal/admin");
    browser.wait_text(".log", "502 GET shop.internal/admin");
    check_layout(browser, "traffic-route");

    browser.prefer("dark");
    browser.resize(375, 800);
    browser.assert_accessible();
}
