//! Filters, and the settings that reach beyond a task's own namespaces.

use e2e::Lab;

use super::{QUICK, assert_has};

pub fn lists_are_filtered_by_beginnings_or_whole_names(lab: &Lab) {
    lab.host(1)
        .sh("for name in shop shop2; do
            swarmctl service create -d --replicas 0 --label list=$name --name $name $IMG
            echo a | swarmctl config create --label list=$name $name -
        done")
        .ok();
    for command in ["swarmctl service", "docker service", "swarmctl config", "docker config"] {
        let names =
            |filter: &str| lab.host(1).sh(&format!("{command} ls -f {filter} --format '{{{{.Name}}}}'")).ok();
        assert_eq!(
            [names("name=shop"), names("name==shop"), names("label=list=shop2")],
            ["shop\nshop2", "shop", "shop2"]
        );
        assert_has(
            &lab.host(1).sh(&format!("{command} inspect --pretty shop2")).ok(),
            &["Name:", "list=shop2"],
        );
        assert_has(&lab.host(1).sh(&format!("{command} ls -f colour=red")).refused(), &["colour", "label"]);
    }
    assert_has(&lab.host(1).sh("docker service ls -f mode=shared").refused(), &["mode=shared", "global-job"]);
    assert_has(
        &lab.host(1).sh("swarmctl events --until 0s -f type=shop").refused(),
        &["type=shop", "service"],
    );
    lab.host(1).sh("swarmctl service update -d --config-add shop shop; swarmctl config prune --force --filter label=list").ok();
    assert_eq!(lab.host(1).sh("swarmctl config ls -f label=list --format '{{.Name}}'").ok(), "shop");
}

pub fn tasks_and_nodes_are_filtered(lab: &Lab) {
    lab.host(1)
        .sh(&format!(
            "swarmctl service create -d --name listed --mode global --label list=tasks {QUICK} $IMG sleep 1d"
        ))
        .ok();
    lab.host(1).wait_running("listed", 3);
    let count = |command: &str| lab.host(1).sh(&format!("{command} -q")).ok().lines().count();
    for client in ["swarmctl", "docker"] {
        let counts = [
            "service ps listed -f name==listed",
            "service ps listed -f name==list",
            "service ps listed -f node=h3 -f desired-state=running",
            "node ps h2 -f label=list=tasks",
            "node ls -f role=manager",
        ];
        assert_eq!(counts.map(|command| count(&format!("{client} {command}"))), [3, 0, 1, 1, 2], "{client}");
    }
    assert_eq!(count("swarmctl task ls -f service=listed -f node=h1"), 1);
    lab.host(1).sh("swarmctl service rm listed").ok();
}

pub fn an_update_exchanges_the_networks_of_a_service(lab: &Lab) {
    let create = "swarmctl network create -d overlay left; swarmctl network create -d overlay right
        swarmctl service create -d --name moving --replicas 0 --network left $IMG";
    lab.host(1).sh(create).ok();
    for (client, from, to) in [("swarmctl", "left", "right"), ("docker", "right", "left")] {
        let update = format!(
            "{client} service update -d --network-rm {from} --network-add {to} moving >&2
            swarmctl service inspect -f '{{{{range .Spec.TaskTemplate.Networks}}}}{{{{.Target}}}}{{{{end}}}}' moving"
        );
        assert_eq!(lab.host(1).sh(&update).ok(), lab.host(1).inspect("network", to)["Id"], "{client}");
    }
    lab.host(1).sh("swarmctl service rm moving").ok();
}

pub fn a_task_has_the_network_of_its_node_or_none(lab: &Lab) {
    for client in ["swarmctl", "docker"] {
        let addresses = |network: &str| {
            let name = format!("{client}-{network}");
            let script = format!(
                "{client} service create -d --name {name} --network {network} --constraint node.hostname==h3 {QUICK} $IMG sleep 1d"
            );
            lab.host(1).sh(&script).ok();
            lab.host(1).wait_running(&name, 1);
            lab.host(1)
                .sh(&format!("swarmctl task exec {name} -- ip -o -4 address; swarmctl service rm {name} >&2"))
                .ok()
        };
        assert_has(&addresses("host"), &[&lab.host(3).addr().to_string()]);
        assert_eq!(addresses("none").lines().count(), 1);
    }
}

pub fn devices_need_the_consent_of_the_swarm(lab: &Lab) {
    let create = format!(
        "service create --name device {QUICK} --label swarmd.devices=/dev/zero:/dev/more $IMG sleep 1d"
    );
    assert_has(&lab.host(1).sh(&format!("docker {create}")).refused(), &["--allow-devices"]);
    assert_has(
        &lab.host(1).sh("swarmctl service create --privileged $IMG").refused(),
        &["--allow-privileged"],
    );
    lab.host(1).sh(&format!("swarmctl swarm update --allow-devices; docker swarm update --task-history-limit 6; docker {create} >&2")).ok();
    assert_eq!(lab.host(1).sh("swarmctl task exec device -- head -c 3 /dev/more | wc -c").ok(), "3");
    lab.host(1)
        .sh("swarmctl service update --label-add swarmd.privileged=true device")
        .fails("use swarmctl's flag");
    assert_has(&lab.host(1).sh("swarmctl swarm update --allow-devices=false").refused(), &["device"]);
    let privileged = "swarmctl service rm device >&2; swarmctl swarm update --allow-privileged >&2
        swarmctl service create -q --name privileged --privileged --mode replicated-job $IMG mount -t tmpfs none /tmp";
    lab.host(1).sh(privileged).ok();
}
