//! Clients outside keep getting answers while tasks, daemons and nodes come and go.

use e2e::Load;

use super::*;

/// Creates the service `graceful` on port 8080, and calls it from outside through each of `entries`.
fn start_load(lab: &Lab, replicas: usize, flags: &str, entries: &[Host]) -> Load {
    let (h1, image, count) = (lab.host(1), format!("{}:1", lab.graceful_image()), replicas.to_string());
    h1.sh(&format!(
        "swarmctl service create --detach --name graceful --replicas {count} -p 8080:80 {flags} \
         {image} /bin/graceful"
    ))
    .ok();
    let tasks = h1.wait_running("graceful", replicas);
    // A task without a health check counts as ready a moment before its program listens.
    for task in &tasks {
        let task = lab.enter(task);
        wait("the program", TIMEOUT, || task.in_netns(|| TcpStream::connect("127.0.0.1:80")));
    }
    for node in entries {
        let nearest = tasks.iter().find(|task| task.node == node.name()).unwrap_or(&tasks[0]);
        wait_page(outside(lab), at(node, 8080), nearest);
    }
    let paths = entries
        .iter()
        .enumerate()
        .map(|(n, node)| (outside(lab).netns(), (addresses(node)[n % 2], 8080).into()));
    Load::between(&Vec::from_iter(paths))
}

fn replace_all_tasks(lab: &Lab, flags: &str) {
    let old = lab.host(1).running("graceful");
    update(lab, "graceful", &format!("--force {flags}")).ok();
    lab.host(1).wait_tasks("all tasks to be new", TIMEOUT * 3, "graceful", |tasks| {
        let is_new = |task: &&TaskRow| task.running() && old.iter().all(|old| old.id != task.id);
        (tasks.iter().filter(is_new).count() == old.len()).then_some(())
    });
}

fn lose_no_request(story: &str, replicas: usize, flags: &str) {
    let lab = lab(story, 3, 0, "");
    let h1 = lab.host(1);
    let load = start_load(&lab, replicas, flags, nodes(&lab));
    replace_all_tasks(&lab, "--update-order stop-first");
    replace_all_tasks(&lab, "--update-order start-first --publish-add 8081:80");
    h1.sh("swarmctl node update --availability drain h3").ok();
    h1.wait_tasks("h3 to be empty", TIMEOUT, "graceful", |tasks| {
        tasks.iter().all(|task| task.node != "h3" || !task.current_state.starts_with("Running")).then_some(())
    });
    h1.wait_running("graceful", replicas);
    for node in nodes(&lab) {
        node.kill();
        load.wait_for_more(100);
        node.start();
    }
    h1.wait_nodes(3);
    load.wait_for_more(200);
    let tally = load.finish();
    println!("{} requests to {} tasks", tally.answered, tally.answers.len());
    assert_eq!(tally.failures, [""; 0], "of {} requests", tally.answered);
    assert!(tally.reused > 100 && tally.answers.len() > 2 * replicas, "{tally:#?}");
}

#[test]
fn no_request_is_lost_in_updates_a_drain_and_restarts() {
    lose_no_request("the mesh under load", 3, "");
}

#[test]
fn no_request_is_lost_when_nodes_prefer_local_tasks() {
    lose_no_request("local tasks under load", 3, "--prefer-local");
}

#[test]
#[ignore = "takes minutes"]
fn no_request_is_lost_with_30_replicas() {
    lose_no_request("the mesh under load with 30 replicas", 30, "");
}
