//! Tasks avoid the nodes that report conditions.

use proto::model::*;

use crate::support::*;

impl World {
    pub async fn set_conditions(&self, node: &str, conditions: &[NodeCondition]) {
        let conditions = conditions.iter().copied().collect();
        self.change_node(node, |node| node.description.as_mut().unwrap().set_conditions(conditions)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_condition_is_the_last_choice_or_none() {
    for condition in NodeCondition::ALL {
        let world = World::with_nodes(2).await;
        world.set_conditions("n1", &[condition]).await;
        world.put(service("web", 2)).await;
        world.work().await;
        assert_eq!(world.running_on("web"), ["n2", "n2"], "{condition:?}");

        world.change_node("n2", |node| node.status.state = NodeState::Down).await;
        world.work().await;
        if condition.blocks_tasks() {
            assert!(world.live("web")[0].status.err.contains(condition.cause()));
            world.set_conditions("n1", &[]).await;
            world.work().await;
        }
        assert_eq!(world.running_on("web"), ["n1", "n1"], "{condition:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_keeps_only_the_tasks_that_run() {
    let world = World::with_nodes(2).await;
    world.put(service("web", 2)).await;
    world.work().await;
    let mut agent = service("agent", 0);
    spec_of(&mut agent).mode = Mode::Global;
    world.put(agent).await;
    world.scale("web", 4).await;
    world.plan_all().await;

    world.set_conditions("n1", &[NodeCondition::DiskStalled]).await;
    world.work().await;
    assert_eq!(world.running_on("web"), ["n1", "n2", "n2", "n2"]);
    assert_eq!(world.running_on("agent"), ["n2"]);

    world.set_conditions("n1", &[]).await;
    world.work().await;
    assert_eq!(world.running_on("agent"), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn no_task_leaves_its_volume_because_of_a_condition() {
    for condition in NodeCondition::ALL {
        let world = World::with_nodes(1).await;
        let mut db = service("db", 1);
        mount(&mut db, MountType::Volume, "data-{{.Task.Slot}}");
        world.put(db).await;
        world.work().await;

        world.put(node("n2")).await;
        world.set_conditions("n1", &[condition]).await;
        world.force("db").await;
        world.work().await;
        assert_eq!(world.running_on("db"), ["n1"], "{condition:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_wrong_clock_does_not_get_all_tasks() {
    let world = World::with_nodes(3).await;
    for node in ["n2", "n3"] {
        world.set_conditions(node, &[NodeCondition::ClockSkew]).await;
    }
    world.put(service("web", 3)).await;
    world.work().await;
    assert_eq!(world.running_on("web"), ["n1", "n2", "n3"]);
}
