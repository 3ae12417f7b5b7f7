//! The services of a stack have the names that they have under Compose.

use e2e::Lab;

use crate::stacks::{Project, wait_page};

pub fn a_task_listens_on_its_own_name_and_others_find_it_by_compose_s_names(lab: &Lab) {
    let project = Project::new(
        lab,
        "named",
        "
        services:
          api:
            <<: *quick
            command: sh -c 'httpd -f -p $$(nslookup -type=a api. | sed -n \"/^Name/{n;s/.* //p}\"):80 -h /www'
            healthcheck: {test: 'wget -qO- http://api/', start_period: 1m, start_interval: 500ms}
            deploy: {replicas: 2, update_config: {monitor: 1s}}
          client: {<<: *quick}
        networks:
          default: {ipam: {config: [{subnet: 247.16.14.0/24}]}}",
    );
    project.deploy("");

    let service = lab.host(1).inspect("service", "named_api");
    let virtual_ip = service["Endpoint"]["VirtualIPs"][0]["Addr"].as_str().unwrap();
    let client = lab.enter(&project.task("client"));
    assert_eq!(client.lookup("api.").records, [virtual_ip.trim_end_matches("/24")]);
    wait_page("client=247.16.14.", || client.sh("wget -qO- http://api/"));

    for task in lab.host(1).running("named_api") {
        let slot = task.name.rsplit('.').next().unwrap();
        wait_page(&task.id[..12], || client.sh(&format!("wget -qO- http://named-api-{slot}/")));
    }
}
