//! A move on real hosts that die while it copies.

use super::*;

#[test]
#[ignore = "see make robustness"]
fn a_move_survives_the_death_of_the_leader_and_of_either_node() {
    let lab = Lab::swarm("move-deaths", 1, 2);
    let manager = lab.host(1);
    create_db(manager, "h2");
    manager.sh("swarmctl node update --label-add db=yes h3").ok();

    // The leader between activation and switch, the target in its activation, the source in its retirement.
    for (victim, step, target) in
        [(1, "operation: switch", "h3"), (2, "swap: done", "h2"), (2, "swap: rename", "h3")]
    {
        let victim = lab.host(victim);
        victim.terminate();
        victim.launch_with_failpoint(step);
        victim.wait_ready();
        manager.wait_output("swarmctl volume ls --all-nodes && echo all answer", "all answer");
        manager.wait_nodes(3);
        manager.wait_output("swarmctl task exec db true && echo answers", "answers");
        exec(manager, "db", &format!("echo {step} >/data/last"));

        std::thread::scope(|scope| {
            scope.spawn(|| {
                manager.sh_within(3 * TIMEOUT, &format!("swarmctl volume move data {target}")).ok()
            });
            victim.wait_exit();
            victim.start();
        });

        assert_eq!(node_of(manager, "db"), target);
        let nodes = "nodes=$(swarmctl volume ls --all-nodes --format '{{.Node}}'); echo only $nodes.";
        manager.wait_output(nodes, &format!("only {target}."));
        assert_eq!(exec(manager, "db", "cat /data/last").trim(), step);
    }
}
