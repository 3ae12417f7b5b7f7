//! Filters, and the settings that reach beyond a task's own namespaces.

use e2e::Lab;

use super::{QUICK, assert_has};

pub fn lists_are_filtered_by_beginnings_or_whole_names(lab: &Lab) {
    lab.shell(
        1,
        "for name in shop shop2; do
            swarmctl service create -d --replicas 0 --label list=$name --name $name $IMG
            echo a | swarmctl config create --label list=$name $name -
        done",
    )
    .ok();
    for command in ["swarmctl service", "docker service", "swarmctl config", "docker config"] {
        let names =
            |filter: &str| lab.shell(1, &format!("{command} ls -f {filter} --format '{{{{.Name}}}}'")).ok();
        assert_eq!(
            [names("name=shop"), names("name==shop"), names("label=list=shop2")],
            ["shop\nshop2", "shop", "shop2"]
        );
        assert_has(
            &lab.shell(1, &format!("{command} inspect --pretty shop2")).ok(),
            &["Name:", "list=shop2"],
        );
        assert_has(&lab.shell(1, &format!("{command} ls -f colour=red")).refused(), &["colour", "label"]);
    }
    lab.shell(1, "swarmctl service update -d --config-add shop shop; swarmctl config prune --force --filter label=list").ok();
    assert_eq!(lab.shell(1, "swarmctl config ls -f label=list --format '{{.Name}}'").ok(), "shop");
}

pub fn a_task_has_the_network_of_its_node_or_none(lab: &Lab) {
    for client in ["swarmctl", "docker"] {
        let addresses = |network: &str| {
            let name = format!("{client}-{network}");
            let script = format!(
                "{client} service create -d --name {name} --network {network} --constraint node.hostname==h3 {QUICK} $IMG sleep 1d"
            );
            lab.shell(1, &script).ok();
            lab.host(1).wait_running(&name, 1);
            lab.shell(
                1,
                &format!("swarmctl task exec {name} -- ip -o -4 address; swarmctl service rm {name} >&2"),
            )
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
    assert_has(&lab.shell(1, &format!("docker {create}")).refused(), &["--allow-devices"]);
    assert_has(&lab.shell(1, "swarmctl service create --privileged $IMG").refused(), &["--allow-privileged"]);
    lab.shell(1, &format!("swarmctl swarm update --allow-devices; docker swarm update --task-history-limit 6; docker {create} >&2")).ok();
    assert_eq!(lab.shell(1, "swarmctl task exec device -- head -c 3 /dev/more | wc -c").ok(), "3");
    assert_has(&lab.shell(1, "swarmctl swarm update --allow-devices=false").refused(), &["device"]);
    lab.shell(1, "swarmctl service rm device").ok();
}
