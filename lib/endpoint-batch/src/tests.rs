//! Batches lose nothing, and are small.

use std::net::{IpAddr, Ipv4Addr};

use proptest::prelude::*;
use proto::model::{NodeId, TaskId};

use super::*;

fn endpoint(slot: u32, node: u32) -> Endpoint {
    let task_id = TaskId::from_random(u128::MAX - u128::from(slot)).to_string();
    let address = IpAddr::from(Ipv4Addr::from_bits(0x0a00_0000 + slot));
    Endpoint {
        task_name: format!("web.{slot}.{task_id}"),
        task_id,
        node_id: NodeId::from_random(node.into()).into(),
        vtep: Ipv4Addr::from_bits(0xc0a8_0000 + node).to_string(),
        mac: ethernet::mac_for(address).0.into(),
        addresses: vec![address.to_string()],
        service_name: "web".into(),
        ..Endpoint::default()
    }
}

const VARIATIONS: [fn(&mut Endpoint); 11] = [
    |it| it.ready = true,
    |it| it.starting = true,
    |it| it.lost = true,
    |it| it.addresses.push("fd00::9".into()),
    |it| it.addresses.reverse(),
    |it| it.aliases.push("alias".into()),
    |it| it.task_name = format!("web.{}.{}", it.node_id, it.task_id),
    |it| (it.task_name, it.service_name) = Default::default(),
    |it| it.task_id.make_ascii_uppercase(),
    |it| it.task_id = "f".repeat(64),
    |it| it.mac.clear(),
];

fn any_changes() -> impl Strategy<Value = Changes> {
    let variations = prop::sample::subsequence(VARIATIONS.to_vec(), 0..3);
    let change = (0..6_u32, 0..2_u32, variations, prop::bool::weighted(0.8));
    let change = change.prop_map(|(slot, node, variations, exists)| {
        let mut endpoint = endpoint(slot, node);
        variations.iter().for_each(|vary| vary(&mut endpoint));
        (endpoint.task_id.clone(), exists.then_some(endpoint))
    });
    prop::collection::vec(change, 0..5).prop_map(Changes::from_iter)
}

proptest! {
    #[test]
    fn changes_are_read_back_across_resets(
        batches in prop::collection::vec((any_changes(), prop::bool::weighted(0.1)), 1..12),
    ) {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
        for (changes, is_reset) in batches {
            if is_reset {
                encoder = Encoder::default();
            }
            prop_assert_eq!(decoder.decode(encoder.encode(changes.clone())), Some(changes));
        }
    }
}

#[test]
fn a_task_costs_less_than_32_bytes_until_it_is_ready() {
    let mut encoder = Encoder::default();
    let [starting, ready] = [false, true].map(|ready| {
        let endpoints = (1..=10_000).map(|slot| Endpoint { ready, ..endpoint(slot, slot % 1000) });
        encoder.encode(endpoints.map(|endpoint| (endpoint.task_id.clone(), Some(endpoint))).collect())
    });
    assert!(starting.len() + ready.len() < 320_000, "{} and {} bytes", starting.len(), ready.len());
    assert_eq!(Decoder::default().decode(ready), None, "the first batch has the rows");
}
