//! A small fleet of simulated workers goes through all steps of `make fleet`. The story counts work, and measures no time.

#[path = "../../../fleet/mod.rs"]
mod fleet;

#[test]
fn the_managers_send_a_fleet_only_what_has_changed() {
    let (nodes, tasks) = (20, 60);
    let steps = fleet::run(fleet::Size { managers: 3, nodes, tasks }, &[]);
    assert!(steps.iter().all(|step| step.problems.is_empty()), "{steps:#?}");

    let counts = |name: &str| steps.iter().find(|step| step.step == name).unwrap().counts;
    for quiet in ["idle", "snapshot", "service-ls", "node-ls"] {
        assert_eq!((counts(quiet).received_tasks, counts(quiet).received_endpoints), (0, 0), "{quiet}");
    }
    let created = counts("large-service");
    assert_eq!((created.received_tasks, created.received_endpoints), (tasks, 0));
    // The old task is told to stop, and the new one first to get ready and then to run.
    let updated = counts("update");
    assert!(updated.received_tasks <= 3 * tasks && updated.received_endpoints == 0, "{updated:?}");
    // A node learns that a task starts, and that it is ready. The first directory of the network may repeat either.
    let overlay = counts("large-overlay");
    assert!(overlay.received_endpoints <= 3 * overlay.new_tasks * nodes, "{overlay:?}");
}
