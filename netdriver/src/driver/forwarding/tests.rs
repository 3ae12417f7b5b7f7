use super::*;

const BRIDGE: &str = "swarm_gwbridge";

/// As nft 1.0.6 prints the tables of Docker.
const DOCKER: &str = r#"# Warning: table ip filter is managed by iptables-nft, do not touch!
table ip filter { # handle 1
	chain DOCKER-USER { # handle 1
RULES	}

	chain FORWARD { # handle 4
		type filter hook forward priority filter; policy drop;
		counter jump DOCKER-USER # handle 5
	}
}
"#;
const EXCEPTIONS: [&str; 2] = [
    r#"iifname "swarm_gwbridge" oifname != "swarm_gwbridge" accept"#,
    r#"iifname != "swarm_gwbridge" oifname "swarm_gwbridge" accept"#,
];

fn table(listing: &str) -> FilterTable {
    FilterTable::parse(listing).remove(0)
}

fn forward(family: &str, name: &str, policy: &str, rules: &str) -> FilterTable {
    let rules: String = rules.lines().map(|rule| format!("\t\t{rule} # handle 9\n")).collect();
    table(&format!(
        "table {family} {name} {{ # handle 1\n\tchain FORWARD {{ # handle 1\n\t\ttype filter hook forward \
         priority filter; policy {policy};\n{rules}\t}}\n}}\n"
    ))
}

/// Docker's table with these rules in the chain for exceptions. Their handles count from 1.
fn docker(rules: &[&str]) -> FilterTable {
    let rules = rules.iter().zip(1..).map(|(rule, handle)| format!("\t\t{rule} # handle {handle}\n"));
    table(&DOCKER.replace("RULES", &rules.collect::<String>()))
}

/// The script that adds the exceptions, each by `command`.
fn additions(command: &str) -> String {
    EXCEPTIONS.map(|exception| format!("{command} {exception}\n")).concat()
}

fn removals(handles: [u32; 2]) -> String {
    handles.map(|handle| format!("delete rule ip filter DOCKER-USER handle {handle}\n")).concat()
}

#[test]
fn docker_gets_exceptions_after_the_rules_of_the_operator() {
    let by_operator = r#"iifname "swarm_gwbridge" counter accept"#;
    let before = docker(&[by_operator, "counter return"]);
    assert!(before.decides_on(Hook::Forward) && before.obstacle(BRIDGE).is_none());
    let expected = additions("insert rule ip filter DOCKER-USER handle 2");
    assert_eq!(before.add_exceptions(BRIDGE).unwrap(), expected);
    assert_eq!(before.remove_exceptions(BRIDGE), None);
    // iptables-restore adds counters.
    let [outwards, inwards] = EXCEPTIONS.map(|exception| exception.replace("accept", "counter accept"));
    let after = docker(&[by_operator, &outwards, &inwards, "counter return"]);
    assert_eq!(after.add_exceptions(BRIDGE), None);
    assert_eq!(after.remove_exceptions(BRIDGE).unwrap(), removals([2, 3]));
}

#[test]
fn exceptions_count_only_in_a_chain_that_packets_reach() {
    let exceptions = EXCEPTIONS.map(|rule| format!("\t\t{rule} # handle 2\n")).concat();
    let flushed = DOCKER.replace("RULES", &exceptions).replace("counter jump DOCKER-USER", "counter");
    assert!(table(&flushed).obstacle(BRIDGE).unwrap().filter.contains("policy drop"));
    let ufw = "counter jump ufw-user-forward # handle 5\n}\nchain ufw-user-forward { # handle 6";
    let beside_ufw = table(&flushed.replace("counter # handle 5", ufw));
    assert_eq!(beside_ufw.obstacle(BRIDGE), None);
    let moved = removals([2, 2]) + &additions("add rule ip filter ufw-user-forward");
    assert_eq!(beside_ufw.add_exceptions(BRIDGE), Some(moved));
}

#[test]
fn the_exceptions_move_when_the_operator_adds_rules() {
    let [outwards, inwards] = EXCEPTIONS;
    let by_operator = "ip daddr 10.0.0.0/8 counter drop";
    for (rules, ours, command) in [
        (&[outwards, inwards, by_operator][..], [1, 2], "add rule ip filter DOCKER-USER"),
        (&[outwards, by_operator, inwards], [1, 3], "add rule ip filter DOCKER-USER"),
        (&[outwards, inwards, by_operator, "return"], [1, 2], "insert rule ip filter DOCKER-USER handle 4"),
        (&["return", outwards, inwards], [2, 3], "insert rule ip filter DOCKER-USER handle 1"),
    ] {
        let script = docker(rules).add_exceptions(BRIDGE);
        assert_eq!(script, Some(removals(ours) + &additions(command)), "{rules:?}");
    }
    assert_eq!(docker(&[by_operator, outwards, inwards]).add_exceptions(BRIDGE), None);
}

#[test]
fn firewalld_keeps_a_device_in_the_zone_that_the_operator_has_chosen() {
    let zones = |zone: &str| {
        let rules = format!("iifname \"eth0\" goto filter_FWD_trusted\niifname \"{BRIDGE}\" goto {zone}");
        forward("inet", "firewalld", "accept", &rules)
    };
    let must_change = |table: FilterTable| [true, false].map(|wanted| table.must_change_zone(BRIDGE, wanted));
    assert_eq!(must_change(forward("inet", "firewalld", "accept", "")), [true, false]);
    assert_eq!(must_change(zones("filter_FWD_swarmd")), [false, true]);
    assert_eq!(must_change(zones("filter_FWD_trusted")), [true, false]);
    assert_eq!(must_change(zones("filter_FWD_docker")), [false, false]);
    assert_eq!(must_change(forward("inet", "mine", "drop", "")), [false, false]);
    assert_eq!(zones("filter_FWD_docker").obstacle(BRIDGE), None);
}

#[test]
fn the_obstacle_is_named_with_the_commands_that_remove_it() {
    let obstacle = forward("ip", "filter", "drop", "").obstacle(BRIDGE).unwrap();
    assert_eq!(obstacle.filter, "\"policy drop\" in chain FORWARD of table ip filter");
    assert!(obstacle.remedy.starts_with("iptables -I FORWARD -i swarm_gwbridge -j ACCEPT && "));
    let rejecting = forward(
        "inet",
        "mine",
        "accept",
        "iifname \"eth0\" accept\ncounter reject with icmpx admin-prohibited",
    );
    let obstacle = rejecting.obstacle(BRIDGE).unwrap();
    assert!(obstacle.filter.starts_with("\"reject with icmpx admin-prohibited\" in chain"));
    assert!(
        obstacle.remedy.starts_with("nft 'insert rule inet mine FORWARD iifname swarm_gwbridge accept; ")
    );
}

#[test]
fn filters_that_let_tasks_pass_are_no_obstacle() {
    let replies = "ct state established,related accept\niifname \"swarm_gwbridge\" accept";
    let both = "iifname \"swarm_gwbridge\" counter accept\noifname \"swarm_gwbridge\" counter accept";
    for open in [
        forward("inet", "mine", "accept", "iifname \"eth1\" drop"),
        forward("inet", "mine", "drop", replies),
        forward("ip", "filter", "drop", both),
    ] {
        assert_eq!(open.obstacle(BRIDGE), None);
    }
    assert!(forward("ip", "filter", "drop", "iifname \"swarm_gwbridge\" accept").obstacle(BRIDGE).is_some());
    assert!(!forward("bridge", "filter", "drop", "").decides_on(Hook::Forward));
    assert!(!forward("ip", "swarmd_gateway", "accept", "").decides_on(Hook::Forward));
}

#[test]
fn legacy_tables_are_recognised() {
    let closed = "-P INPUT ACCEPT\n-P FORWARD DROP\n-N DOCKER-USER\n";
    assert!(legacy_obstacle(closed, BRIDGE).unwrap().remedy.contains("iptables-legacy -I FORWARD"));
    let rejecting = "-P FORWARD ACCEPT\n-A FORWARD -j REJECT --reject-with icmp-host-prohibited\n";
    assert!(legacy_obstacle(rejecting, BRIDGE).unwrap().filter.contains("-j REJECT"));
    let open = format!("{closed}-A DOCKER-USER -i {BRIDGE} -j ACCEPT\n");
    assert_eq!(legacy_obstacle(&open, BRIDGE), None);
    assert_eq!(legacy_obstacle("-P FORWARD ACCEPT\n", BRIDGE), None);
}

#[test]
fn the_exceptions_of_the_gateway_and_of_a_local_bridge_leave_each_other_in_place() {
    let local = local_exceptions("br-1").map(|rule| rule.join(" "));
    let local = local.each_ref().map(String::as_str);
    for rules in [[&EXCEPTIONS[..], &local].concat(), [&local[..], &EXCEPTIONS].concat()] {
        let table = docker(&rules);
        assert_eq!((table.add_exceptions(BRIDGE), table.set_local_exceptions("br-1", true)), (None, None));
        assert_eq!(table.set_local_exceptions("br-1", false).unwrap().lines().count(), 3);
    }
}
