//! Projects that were written for one machine run on three.

use e2e::{Lab, TIMEOUT, wait};

use super::{Project, wait_page};
use crate::services::assert_has;

pub fn services_that_share_a_volume_stay_with_their_data(lab: &Lab) {
    let project = Project::new(
        lab,
        "sharing",
        "
        services:
          a: {<<: *quick, volumes: ['one:/one']}
          b: {<<: *quick, volumes: ['one:/one', 'two:/two']}
          c:
            <<: *quick
            volumes: ['two:/two']
            deploy: {placement: {constraints: [$PLACE]}, update_config: {monitor: 1s}}
        volumes: {one: , two: }",
    );

    let said = project.sh("PLACE=node.hostname==h3 swarmctl stack deploy").ok();

    assert_has(
        &said,
        &["a, b, c: always run on the one node that has sharing_one, sharing_two (the volume label"],
    );
    project.exec("b", "echo 1 >/one/file; echo 2 >/two/file").ok();
    project.sh("swarmctl stack rm sharing; PLACE=node.platform.os==linux swarmctl stack deploy").ok();
    assert_eq!(
        [project.exec("a", "cat /one/file").ok(), project.exec("c", "cat /two/file").ok()],
        ["1", "2"]
    );
    project.remove();
}

pub fn a_volume_from_before_the_stack_is_found(lab: &Lab) {
    let project = Project::new(
        lab,
        "older",
        "
        services:
          a: {<<: *quick, volumes: ['own:/data']}
          b: {<<: *quick, volumes: ['older-external:/data']}
        volumes: {own: , older-external: {external: true}}",
    );
    for (host, volume) in [(2, "older_own"), (3, "older_own"), (2, "older-external")] {
        let write = format!(
            "swarmctl run --rm --network none -v {volume}:/data $IMG sh -c 'echo h{host} >/data/file'"
        );
        lab.host(host).sh(&write).ok();
    }

    project.sh("swarmctl stack deploy").fails("these are on several nodes (older_own on h");
    lab.host(2).sh("swarmctl volume rm older_own").ok();
    project.deploy("");

    assert_eq!(["a", "b"].map(|service| project.exec(service, "cat /data/file").ok()), ["h3", "h2"]);
    project.remove();
}

pub fn files_travel_and_a_written_folder_is_never_overwritten(lab: &Lab) {
    let project = Project::new(
        lab,
        "files",
        "
        services:
          web:
            <<: *quick
            volumes: ['./site.conf:/etc/site.conf', './pages:/pages:ro']
            deploy:
              mode: global
              placement: {constraints: [node.role==worker]}
              update_config: {monitor: 1s, parallelism: 0}
          wiki: {<<: *quick, user: web, environment: [PORT=8000], volumes: ['./data:/data']}",
    );
    for file in ["site.conf", "pages/deep/index.html", "data/start"] {
        project.write(file, "old ");
    }
    project.sh("chown -R 1000 data").ok();
    let on_both_workers = |expected: &str| {
        for task in lab.host(1).wait_running("files_web", 2) {
            assert_eq!(lab.enter(&task).sh("cat /etc/site.conf /pages/deep/index.html").ok(), expected);
        }
    };

    assert_has(
        &project.deploy(""),
        &["./pages: travels with the stack", "./data: is copied into the volume files_data-"],
    );
    on_both_workers("old old");

    project.write("site.conf", "new ");
    project.write("data/start", "new");
    assert_has(&project.deploy(""), &["update service files_web: files at /etc/site.conf; restarts"]);
    on_both_workers("new old");
    project
        .sh("swarmctl task exec files_wiki.1 sh -c 'grep new /data/start && echo written >/data/start'")
        .ok();

    project.write("data/start", "newest");
    project.sh("swarmctl stack deploy").fails("both a task and the project have changed start");
    assert_eq!(project.exec("wiki", "cat /data/start").ok(), "written");
    project.remove();
}

pub fn settings_for_one_machine_mean_what_they_mean_in_compose(lab: &Lab) {
    let project = Project::new(
        lab,
        "classic",
        "
        services:
          db:
            <<: *quick
            container_name: the-database
            hostname: db-host
            networks: {default: {ipv4_address: 10.1.190.77}}
            ports: ['192.168.77.12:8107:80']
            deploy: {placement: {constraints: [node.hostname==h3]}, update_config: {monitor: 1s}}
          sidecar: {<<: *quick, network_mode: 'service:db', command: sleep 1000}
          app: {<<: *quick, links: ['db:legacy'], shm_size: 100m, mem_limit: 64m, cpus: 0.5, restart: unless-stopped}
          alone: {<<: *quick, network_mode: none}
        networks:
          default: {driver: bridge, ipam: {config: [{subnet: 10.1.190.0/24}]}}",
    );

    assert_has(
        &project.deploy(""),
        &["network default: becomes an overlay", "sidecar: runs beside the first task of db"],
    );

    for name in ["db", "the-database", "legacy", "10.1.190.77"] {
        wait_page("hostname=db-host", || lab.enter(&project.task("app")).get(name));
    }
    wait_page("hostname=db-host", || lab.host(1).sh("curl -sS 192.168.77.12:8107"));
    assert!(!lab.host(1).sh("curl -sS 192.168.77.13:8107").succeeded());
    project.exec("app", "df -m /dev/shm").prints(" 100 ");
    assert_eq!(project.exec("alone", "ip -o link | wc -l").ok(), "1");
    let task = &lab.host(1).inspect("service", "classic_app")["Spec"]["TaskTemplate"];
    assert_eq!(
        task["Resources"]["Limits"],
        serde_json::json!({ "NanoCPUs": 500_000_000, "MemoryBytes": 64 << 20 })
    );
    assert_eq!(task["RestartPolicy"]["Condition"], "any");

    wait_page("hostname=db-host", || lab.enter(&project.task("sidecar")).get("127.0.0.1"));
    let before = project.task("sidecar");
    project.edit("compose.yaml", "db-host", "new-host");
    project.deploy("");
    let after = lab.host(1).wait_running_without(&before, "classic_sidecar", 1);
    wait_page("hostname=new-host", || lab.enter(&after[0]).get("127.0.0.1"));
    project.remove();
}

pub fn one_port_leads_to_another_service_on_each_address(lab: &Lab) {
    let project = Project::new(
        lab,
        "addresses",
        "
        services:
          admin: {<<: *quick, hostname: admin, ports: ['127.0.0.1:8119:80', '[::1]:8119:80']}
          shop: {<<: *quick, hostname: shop, ports: ['192.168.77.11:8119:80', '192.168.77.12:8119:80']}
          direct:
            <<: *quick
            hostname: direct
            ports:
              - {host_ip: 127.0.0.2, published: 8119, target: 80, mode: host}
              - {host_ip: 127.0.0.3, published: 8119, target: 80, mode: host}
            deploy: {placement: {constraints: [node.hostname==h1]}, update_config: {monitor: 1s}}",
    );
    let get = |address: &str| lab.host(1).sh(&format!("curl -gsS -m 5 'http://{address}:8119'"));
    let wait_served = |service: &str, addresses: [&str; 2]| {
        for address in addresses {
            wait_page(&format!("hostname={service}"), || get(address));
        }
    };

    project.deploy("");
    wait_served("admin", ["127.0.0.1", "[::1]"]);
    wait_served("shop", ["192.168.77.11", "192.168.77.12"]);
    wait_served("direct", ["127.0.0.2", "127.0.0.3"]);
    assert!(!get("192.168.77.13").succeeded());

    let tasks = project.task_ids();
    project.edit("compose.yaml", "192.168.77.11", "192.168.77.13");
    project.deploy("");
    wait_served("shop", ["192.168.77.12", "192.168.77.13"]);
    wait("the old address to close", TIMEOUT, || {
        let answer = get("192.168.77.11");
        if answer.succeeded() { Err(answer) } else { Ok(()) }
    });
    wait_served("admin", ["127.0.0.1", "[::1]"]);
    assert_eq!(project.task_ids(), tasks);

    project.edit("compose.yaml", "192.168.77.13", "127.0.0.1");
    project.sh("swarmctl stack deploy").fails("port 8119/tcp is in use by service \"addresses_admin\"");
    project.remove();
}
