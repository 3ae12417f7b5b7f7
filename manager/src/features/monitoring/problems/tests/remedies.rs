//! The remedy of a problem depends on its cause.

use super::*;

#[tokio::test]
async fn another_node_is_no_remedy_for_a_task_whose_volume_is_away() {
    let store = store().await;
    put(&store, [node(1)]).await;
    let db = service_with_volume(&store).await;
    put(&store, [db.clone()]).await;
    put(&store, [unplaced_task(&db)]).await;
    let remedy = || find(&snapshot(&store, 0), ProblemCode::TasksUnplaced).remedy();
    assert!(remedy().starts_with("Add a node"));

    put(&store, [down(node(1))]).await;
    assert!(remedy().starts_with("Bring back the node that has its data. Or start with an empty"));

    let mut drained = node(1);
    drained.spec.availability = Availability::Drain;
    put(&store, [drained]).await;
    assert!(remedy().contains("swarmctl node update --availability active host1"));
}

#[tokio::test]
async fn the_remedy_for_a_machine_that_has_joined_again_keeps_its_data() {
    let store = store().await;
    let [old, new] = [down(node(1)), node(2)].map(|mut node| {
        node.description.as_mut().unwrap().engine.labels.insert(DISK_LABEL.into(), "disk".into());
        node
    });
    put(&store, [old, new]).await;
    let db = service_with_volume(&store).await;
    put(&store, [db.clone()]).await;
    put(&store, [unplaced_task(&db)]).await;

    for code in [ProblemCode::TasksUnplaced, ProblemCode::NodeDown] {
        let remedy = find(&snapshot(&store, 0), code).remedy();
        assert!(remedy.contains("host2 (node2)") && remedy.contains("node rm --force node1"), "{remedy}");
    }
}

#[tokio::test]
async fn the_remedy_for_an_absent_node_depends_on_its_past() {
    let store = store().await;
    let remedy = || find(&snapshot(&store, 0), ProblemCode::NodeDown).remedy();
    let mut absent = down(node(1));

    absent.certificate.role = Role::Manager;
    put(&store, [absent.clone()]).await;
    assert!(remedy().contains("second copy of the swarm"));

    absent.status.mark_as_left();
    put(&store, [absent]).await;
    assert!(remedy().starts_with("Remove its entry"));
}

#[tokio::test]
async fn a_task_that_waits_for_an_inventory_needs_that_node() {
    let store = store().await;
    put(&store, [Node { owes_inventory: true, description: None, ..node(1) }]).await;
    let db = service(1, &[]);
    let mut waiting = unplaced_task(&db);
    let data = Mount { kind: MountType::Volume, source: "data".into(), ..Mount::default() };
    Arc::make_mut(&mut waiting.spec).container.mounts.push(data);
    put(&store, [db]).await;
    put(&store, [waiting]).await;

    assert!(find(&snapshot(&store, 0), ProblemCode::TasksUnplaced).remedy().contains("drain node1"));
}

#[tokio::test]
async fn the_remedy_names_the_setting_that_keeps_a_task_from_the_nodes() {
    let store = store().await;
    let web = constrained(service(1, &[]));
    put(&store, [web.clone()]).await;

    for (cause, setting) in [
        (TaskCause::UnmetConstraints, "(node.labels.x==y)"),
        (TaskCause::ReplicaLimit, "--replicas-max-per-node 2 svc1"),
        (TaskCause::MissingPath, "Create the path"),
        (TaskCause::Other, "reservations"),
    ] {
        let mut pending = unplaced_task(&web);
        pending.status.cause = cause;
        put(&store, [pending]).await;

        let remedy = find(&snapshot(&store, 0), ProblemCode::TasksUnplaced).remedy();
        assert!(remedy.contains(setting), "{remedy}");
    }
}

#[tokio::test]
async fn a_rollback_is_no_remedy_for_a_paused_rollback() {
    let store = store().await;
    for (state, shown, command) in [
        (UpdateState::Paused, "update paused", "service rollback svc1"),
        (UpdateState::RollbackPaused, "rollback paused", "service update svc1"),
    ] {
        let mut web = updating(service(1, &[]));
        web.update_status.as_mut().unwrap().state = state;
        put(&store, [web.clone()]).await;

        let condition = services::judge(&snapshot(&store, 0), &web).condition;
        assert_eq!(condition.state, shown);
        assert!(condition.remedy.contains(command), "{condition:?}");
    }
}
