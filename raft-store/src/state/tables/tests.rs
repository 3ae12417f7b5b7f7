//! The indexes against a naive recomputation, over random histories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ipnet::IpNet;
use proptest::prelude::*;
use proto::model::{NetworkId, Slot, Task, TaskSpec, TaskState};

use super::held_address::held_by;
use super::services::networks as networks_of_service;
use super::{Tables, subnets};
use crate::state::allocation_audit;
use crate::state::change_set::{Proposal, Write};
use crate::state::machine::{Outcome, Position, ReplicatedState};
use crate::state::object::{Object, ObjectId};
use crate::{Term, fixtures as make};

/// An attempted change. Most are refused.
#[derive(Clone, Debug)]
enum Step {
    Put(Object),
    Remove(ObjectId),
}

const STATES: [TaskState; 4] = [TaskState::New, TaskState::Assigned, TaskState::Running, TaskState::Failed];

fn step() -> impl Strategy<Value = Step> {
    let node = (0..3u8).prop_map(|n| Step::Put(make::node(&format!("node{n}")).into()));
    let network = (0..3u8, 0..4u8, prop::option::of(0..3u32)).prop_map(|(n, subnet, vni)| {
        let (id, subnet) =
            (format!("net{n}"), format!("10.0.{}.0/{}", subnet * 2, if subnet == 3 { 16 } else { 24 }));
        let network = match vni {
            Some(vni) => make::allocated(&id, &subnet, 4096 + vni),
            None => make::network(&id, &subnet),
        };
        Step::Put(network.into())
    });
    let service = (0..3u8, 0..3u8, prop::option::of(2..6u8)).prop_map(|(s, n, vip)| {
        let network = format!("net{n}");
        let mut service = make::service(&format!("svc{s}"), &[&network]);
        if let Some(vip) = vip {
            service.endpoint.virtual_ips = vec![make::vip(&network, &format!("10.0.0.{vip}/24"))];
        }
        Step::Put(service.into())
    });
    let task =
        (0..8u8, 0..3u8, 1..3u64, prop::option::of(0..3u8), 0..4usize, prop::option::of((0..3u8, 1..6u8)));
    let task = task.prop_map(|(t, s, slot, node, state, address)| {
        let task = make::task(&format!("task{t}"), &format!("svc{s}"), slot);
        let mut task = make::in_state(task, STATES[state]);
        task.node = node.map(|n| format!("node{n}").into());
        if let Some((n, host)) = address {
            task = make::attached(task, &format!("net{n}"), &format!("10.0.0.{host}/24"));
        }
        Step::Put(task.into())
    });
    let removal = prop_oneof![
        (0..3u8).prop_map(|n| ObjectId::Node(format!("node{n}").into())),
        (0..3u8).prop_map(|n| ObjectId::Network(format!("net{n}").into())),
        (0..3u8).prop_map(|n| ObjectId::Service(format!("svc{n}").into())),
        (0..8u8).prop_map(|n| ObjectId::Task(format!("task{n}").into())),
    ];
    prop_oneof![1 => node, 2 => network, 2 => service, 6 => task, 2 => removal.prop_map(Step::Remove)]
}

fn write(tables: &Tables, step: &Step) -> Option<Write> {
    match step {
        Step::Put(object) => Some(match tables.get(&object.id()) {
            Some(before) => Write::Update(object.clone().with_meta(*before.meta())),
            None => Write::Create(object.clone()),
        }),
        Step::Remove(id) => {
            tables.get(id).map(|before| Write::Remove { id: id.clone(), version: before.meta().version })
        }
    }
}

fn apply(state: &mut ReplicatedState, steps: &[Step], index: u64) -> (Outcome, Vec<crate::Change>) {
    let mut writes: BTreeMap<ObjectId, Write> = BTreeMap::new();
    for write in steps.iter().filter_map(|step| write(&state.tables, step)) {
        writes.insert(write.id(), write);
    }
    let proposal = Proposal {
        id: u128::from(index),
        base: index - 1,
        at: SystemTime::UNIX_EPOCH + Duration::from_secs(index),
        term: None,
        writes: writes.into_values().collect(),
        expected: Vec::new(),
        audit_entries: Vec::new(),
    };
    state.apply(proposal, Position { index, term: Term(1) })
}

/// The indexes, computed from the objects alone.
fn recomputed(tables: &Tables) -> Tables {
    let mut anew = Tables::default();
    anew.set_index(tables.index());
    for object in tables.objects() {
        anew.insert(object.clone(), Some(&object));
    }
    anew
}

fn assert_same_indexes(kept: &Tables, anew: &Tables) {
    assert!(kept.diff(anew).is_empty());
    assert!(kept.tasks == anew.tasks);
    assert!(kept.services == anew.services);
    assert!(kept.networks == anew.networks);
    assert!(kept.nodes == anew.nodes);
    for network in kept.networks().iter() {
        let nodes: BTreeSet<_> = kept
            .tasks()
            .iter()
            .flat_map(|task| task.placements())
            .filter(|(on, _)| **on == network.id)
            .map(|(_, node)| node)
            .collect();
        assert!(kept.network_usage().nodes_on(&network.id).eq(nodes.iter().copied()));
        for node in nodes {
            let placed = |task: &&Arc<Task>| {
                task.is_placed() && task.attachments.iter().any(|place| place.network == network.id)
            };
            let tasks = kept.tasks().by_node(node).filter(placed).map(|task| &task.id);
            assert!(kept.tasks().placed().ids_on(&network.id, node).eq(tasks));
        }
    }
    let new = kept.tasks().iter().filter(|task| task.status.state == TaskState::New);
    assert_eq!(kept.tasks().waiting().in_state(TaskState::New).count(), new.count());
    for node in kept.nodes().iter() {
        let placed = kept.tasks().by_node(&node.id).filter(|task| task.is_placed());
        assert_eq!(kept.tasks().load().on_node(&node.id).live_tasks, placed.count() as u64);
    }
    for network in ["net0", "net1", "net2"].map(NetworkId::from) {
        assert!(kept.addresses().on_network(&network).eq(anew.addresses().on_network(&network)));
    }
}

fn assert_invariants(tables: &Tables) {
    let mut addresses = BTreeMap::new();
    for held in tables.objects().flat_map(|object| held_by(&object)) {
        let taken = addresses.insert((held.network.clone(), held.address.addr()), held.owner.clone());
        assert!(taken.is_none_or(|owner| owner == held.owner), "{held:?} is used twice");
    }
    let subnets: Vec<_> = tables.networks().iter().flat_map(|network| subnets::of(network)).collect();
    for (position, subnet) in subnets.iter().enumerate() {
        let overlaps = |other: &&IpNet| subnet.contains(*other) || other.contains(subnet);
        assert_eq!(subnets[position + 1..].iter().find(overlaps), None);
    }
    let vnis: Vec<_> = tables.networks().iter().filter_map(|n| n.vni()).collect();
    assert_eq!(vnis.len(), tables.networks.vnis_in_use().count());
    assert!(
        tables.services().iter().all(|service| tables.services().by_name(service.name()) == Some(service))
    );
    assert!(
        tables.networks().iter().all(|network| tables.networks().by_name(network.name()) == Some(network))
    );
    for service in tables.services().iter() {
        for network in networks_of_service(service) {
            assert!(tables.networks().get(network).is_some(), "{network} of {} is gone", service.id);
        }
    }
}

#[test]
fn names_that_differ_only_in_case_belong_to_different_services() {
    let mut state = ReplicatedState::default();
    let steps = ["we", "Web", "web", "web2"].map(|name| Step::Put(make::service(name, &[]).into()));
    apply(&mut state, &steps, 1);
    assert_invariants(&state.tables);
    assert_eq!(state.tables.services().by_name("WEB"), None);
    assert!(state.tables.services().by_dns_name("WEB").map(|service| service.name()).eq(["Web", "web"]));

    apply(&mut state, &[Step::Remove(ObjectId::Service("web".into()))], 2);
    assert_eq!(state.tables.services().by_name("web"), None);
    assert!(state.tables.services().by_dns_name("web").map(|service| service.name()).eq(["Web"]));
}

#[test]
fn tasks_share_the_spec_of_their_service() {
    let mut state = ReplicatedState::default();
    let service = make::service("web", &[]);
    let with_own_copy = |id: &str, slot| {
        let spec = Arc::new(TaskSpec::clone(&service.spec.task));
        Step::Put(Task { spec, ..make::task(id, "web", slot) }.into())
    };
    apply(&mut state, &[Step::Put(service.clone().into())], 1);
    apply(&mut state, &[with_own_copy("a", 1), with_own_copy("b", 2)], 2);
    apply(&mut state, &[with_own_copy("a", 1)], 3);
    let shared = state.tables.tasks().iter().filter(|task| Arc::ptr_eq(&task.spec, &service.spec.task));
    assert_eq!(shared.count(), 2);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn indexes_follow_the_objects_and_invariants_hold(
        history in prop::collection::vec(prop::collection::vec(step(), 1..4), 1..60)
    ) {
        let mut state = ReplicatedState::default();
        let mut replayed = ReplicatedState::default();
        for (index, steps) in (1..).zip(&history) {
            let before = state.tables.clone();
            let answer = apply(&mut state, steps, index);
            prop_assert_eq!(&answer, &apply(&mut replayed, steps, index));
            if !matches!(answer.0, Outcome::Applied { .. }) {
                prop_assert!(before.diff(&state.tables).is_empty(), "a refused change set changed something");
                prop_assert!(before.cursors().last_addresses().eq(state.tables.cursors().last_addresses()));
                prop_assert_eq!(before.cursors().last_vni(), state.tables.cursors().last_vni());
            }
            prop_assert_eq!(&answer.1, &sorted(before.diff(&state.tables)));
            assert_same_indexes(&state.tables, &recomputed(&state.tables));
            assert_invariants(&state.tables);
            allocation_audit::assert_sound(&state.tables);
        }
        prop_assert!(state.tables.cursors().last_addresses().eq(replayed.tables.cursors().last_addresses()));
        prop_assert_eq!(state.tables.cursors().last_vni(), replayed.tables.cursors().last_vni());
    }
}

/// Sorts the changes by id, as `apply` sorts its writes.
fn sorted(mut changes: Vec<crate::Change>) -> Vec<crate::Change> {
    changes.sort_by_key(crate::Change::id);
    changes
}

#[test]
fn prefixes_and_slots_are_found() {
    let mut tables = Tables::default();
    for (id, slot) in [("a1", 1), ("a2", 2), ("b1", 2)] {
        tables.insert(make::task(id, "web", slot).into(), None);
    }
    let ids = |found: Vec<&Arc<Task>>| found.into_iter().map(|t| t.id.to_string()).collect::<Vec<_>>();
    assert_eq!(ids(tables.tasks().by_id_prefix("a").collect()), ["a1", "a2"]);
    assert_eq!(ids(tables.tasks().by_id_prefix("a2").collect()), ["a2"]);
    assert_eq!(ids(tables.tasks().by_slot(&"web".into(), Slot(2)).collect()), ["a2", "b1"]);
    assert_eq!(ids(tables.tasks().by_service(&"web".into()).collect()), ["a1", "a2", "b1"]);
    assert_eq!(tables.tasks().by_service(&"other".into()).count(), 0);
}
