//! The problems of stacks whose services look well.

use super::*;
use crate::fixtures::node_id;

/// Stores a stack with one service, whose tasks run on these nodes.
async fn stack_on(store: &Store, nodes: [u8; 2], state: RolloutState) -> Stack {
    let now = store.clock().now();
    let web = service(1, &[]);
    put(store, [node(1), node(2)]).await;
    put(store, [web.clone()]).await;
    put(
        store,
        (1..).zip(nodes).map(|(slot, node)| in_state(task(slot, &web, node, &[]), TaskState::Running)),
    )
    .await;

    let step = Step {
        state: StepState::Applied,
        effect: Effect::Create,
        is_forced: false,
        since: now,
        replicas: None,
        ended_protections: Default::default(),
        failure: None,
    };
    let rollout = Rollout { steps: [(web.name().into(), step)].into(), ..Rollout::new(1, state, now) };
    let stack = stack_with(rollout, state);

    let member = StackService {
        spec: ServiceSpec::clone(&web.spec),
        has_default_restart: false,
        restarts_with: Vec::new(),
    };
    let spec = StackSpec { services: vec![member], home: Some(node_id(1)), ..StackSpec::default() };
    put(store, [Revision { id: stack.revision_id(1), meta: Meta::default(), spec, data: Vec::new() }]).await;
    put(store, [stack.clone()]).await;
    stack
}

#[tokio::test]
async fn a_deploy_is_stuck_after_ten_minutes_without_progress() {
    let store = store().await;
    stack_on(&store, [1, 1], RolloutState::Deploying).await;

    assert_eq!(listed(&snapshot(&store, 590)), [""; 0]);
    let stuck = find(&snapshot(&store, 610), ProblemCode::DeployStuck);
    assert!(stuck.cause().contains("waits for svc1"), "{stuck:?}");
}

#[tokio::test]
async fn a_stack_that_needs_one_node_is_split_by_a_task_on_another() {
    for (nodes, expected) in [([1, 1], &[][..]), ([1, 2], &["warning stack_split"])] {
        let store = store().await;
        stack_on(&store, nodes, RolloutState::Deployed).await;
        assert_eq!(listed(&snapshot(&store, 0)), expected);
    }
}
