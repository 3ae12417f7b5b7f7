use proto::model::{Meta, NetworkSpec, Revision, Rollout, RolloutState, STACK_LABEL, StackSpec};
use tonic::Code;

use super::*;
use crate::fixtures::{
    manager, network, network_id, node, node_id, put, remove, service, stack_with, store, task,
};

/// Two nodes, the attachable network 1, and network 2, which is not attachable.
async fn swarm() -> Store {
    let store = store().await;
    let mut attachable = network(1);
    attachable.spec.attachable = true;
    put(&store, [node(1), node(2)]).await;
    put(&store, [attachable, network(2)]).await;
    store
}

fn claim(container: usize, addresses: &[&str]) -> ContainerClaim {
    ContainerClaim {
        container_id: format!("{container:064x}"),
        network_id: network_id(1).to_string(),
        name: format!("c{container}"),
        addresses: addresses.iter().map(ToString::to_string).collect(),
        ..ContainerClaim::default()
    }
}

/// The addresses or the refusal of each claim.
async fn outcomes(store: &Store, node: u8, claims: &[ContainerClaim]) -> Vec<String> {
    let outcomes = attach(store, &node_id(node), claims).await.unwrap();
    assert_eq!(raft_store::allocation_errors(&store.view()), []);
    outcomes.into_iter().map(|outcome| outcome.addresses.join(" ") + &outcome.refusal).collect()
}

#[tokio::test]
async fn a_container_has_its_address_while_its_node_claims_it() {
    let store = swarm().await;
    let first = [claim(1, &[]), claim(2, &["10.0.1.77"])];
    assert_eq!(outcomes(&store, 1, &first).await, ["10.0.1.2/24", "10.0.1.77/24"]);
    let index = store.view().index();
    assert_eq!(outcomes(&store, 1, &first).await, ["10.0.1.2/24", "10.0.1.77/24"]);
    assert_eq!(store.view().index(), index, "a repeated call writes nothing");

    let other = outcomes(&store, 2, &[claim(3, &[]), claim(4, &["10.0.1.77"]), claim(1, &[])]).await;
    assert_eq!(other[0], "10.0.1.3/24", "a chosen address does not change the turn");
    assert!(other[1].ends_with("is in use by container c2 on node host1"), "{other:?}");
    assert_eq!(other[2], "a container with the same id runs on node host1");

    assert_eq!(outcomes(&store, 1, &[claim(5, &["10.0.1.77"])]).await, ["10.0.1.77/24"]);
    remove(&store, node_id(1)).await;
    assert_eq!(outcomes(&store, 2, &[claim(4, &["10.0.1.77"])]).await, ["10.0.1.77/24"]);
    assert_eq!(store.view().nodes().containers_by_network(&network_id(1)).count(), 1);
}

#[tokio::test]
async fn a_wrong_claim_is_refused_and_costs_no_other_its_address() {
    let store = swarm().await;
    let wrong = [
        (
            ContainerClaim { network_id: network_id(2).to_string(), ..claim(2, &[]) },
            "not manually attachable",
        ),
        (ContainerClaim { network_id: "gone".into(), ..claim(3, &[]) }, "was removed"),
        (ContainerClaim { container_id: "task1".into(), ..claim(4, &[]) }, "64 hexadecimal digits"),
        (ContainerClaim { aliases: vec![String::new(); 2000], ..claim(5, &[]) }, "at most 1024 bytes"),
        (ContainerClaim { name: "a\u{1b}[2J".into(), ..claim(6, &[]) }, "has characters"),
        (claim(7, &["10.0.1.8", "10.0.1.9"]), "one IP address of each family"),
        (claim(8, &["10.0.2.8"]), "is in none of its subnets"),
        (claim(9, &["10.0.1.1"]), "in use by the gateway"),
    ];
    for (wrong, reason) in wrong {
        let both = outcomes(&store, 1, &[wrong, claim(1, &[])]).await;
        assert!(both[0].contains(reason) && both[1] == "10.0.1.2/24", "{both:?}");
    }
    let renamed = ContainerClaim { name: "x".repeat(2000), ..claim(1, &["10.0.1.2"]) };
    assert_eq!(outcomes(&store, 1, &[renamed]).await, ["10.0.1.2/24"]);
    let twice = attach(&store, &node_id(1), &[claim(2, &[]), claim(2, &[])]).await;
    assert_eq!(twice.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_node_has_a_limited_number_of_attachments() {
    let store = store().await;
    let mut wide = network(1);
    wide.spec.attachable = true;
    wide.state.as_mut().unwrap().subnets[0].net = "10.0.0.0/16".parse().unwrap();
    put(&store, [node(1)]).await;
    put(&store, [wide]).await;
    let claims = Vec::from_iter((0..=plan::MAX_PER_NODE).map(|number| claim(number, &[])));
    let outcomes = outcomes(&store, 1, &claims).await;
    assert!(outcomes[plan::MAX_PER_NODE].contains("at most 1000 attachments"));
    assert_eq!(store.view().nodes().containers_by_network(&network_id(1)).count(), plan::MAX_PER_NODE);
}

#[tokio::test]
async fn nothing_is_attached_while_a_manager_runs_the_first_release() {
    let store = swarm().await;
    let mut old = manager(3, "192.0.2.3:2377");
    old.description.as_mut().unwrap().engine.version = "0.1.0".into();
    put(&store, [old]).await;
    assert!(
        outcomes(&store, 1, &[claim(1, &[])]).await[0].starts_with("manager host3 runs a version without")
    );
}

#[tokio::test]
async fn a_node_finds_only_attachable_networks() {
    let store = swarm().await;
    assert_eq!(find_attachable(&store, &node_id(1), network(1).name()).await.unwrap().id, network_id(1));
    for (wanted, code) in
        [("network2", Code::FailedPrecondition), ("network", Code::NotFound), ("", Code::NotFound)]
    {
        assert_eq!(find_attachable(&store, &node_id(1), wanted).await.unwrap_err().code(), code, "{wanted}");
    }
}

#[tokio::test]
async fn a_stacks_network_is_open_to_all_workers_only_on_request() {
    let store = swarm().await;
    let mut of_stack = Network::clone(store.view().networks().get(&network_id(1)).unwrap());
    of_stack.spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
    let mut declared = of_stack.spec.clone();
    put(&store, [of_stack]).await;
    put(&store, [manager(3, "192.0.2.3:2377")]).await;
    put(&store, [service(1, &[1])]).await;
    put(&store, [task(1, &service(1, &[1]), 2, &[1])]).await;

    let stack = stack_with(
        Rollout::new(1, RolloutState::Deployed, std::time::SystemTime::now()),
        RolloutState::Deployed,
    );
    for is_explicit in [false, true] {
        if is_explicit {
            declared.annotations.labels.insert(NetworkSpec::EXPLICIT_LABEL.into(), String::new());
        }
        let spec = StackSpec { networks: vec![declared.clone()], ..StackSpec::default() };
        put(&store, [Revision { id: stack.revision_id(1), meta: Meta::default(), spec, data: Vec::new() }])
            .await;
        put(&store, [stack.clone()]).await;

        for (node, may_attach) in [(1, is_explicit), (2, true), (3, true)] {
            let found = find_attachable(&store, &node_id(node), "network1").await;
            let outcome = outcomes(&store, node, &[claim(node.into(), &[])]).await.remove(0);
            assert_eq!(
                [found.is_ok(), outcome.starts_with("10.")],
                [may_attach; 2],
                "node {node}: {outcome}"
            );
        }
    }
}
