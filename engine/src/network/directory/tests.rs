use proto::network::{Endpoint, Gone, NetworkDifference, NetworkDirectory, VirtualIp};

use super::*;
use crate::endpoints::NameOwner;

fn endpoint(task: &str, node: &str, vtep: &str) -> Endpoint {
    Endpoint {
        task_id: task.into(),
        node_id: node.into(),
        vtep: vtep.into(),
        mac: vec![2, 0x42, 10, 0, 9, 3],
        addresses: vec!["10.0.9.3".into()],
        ..Endpoint::default()
    }
}

fn update(index: u64, kind: Kind) -> NetworkUpdate {
    NetworkUpdate { network_id: "net".into(), index, kind: Some(kind), ..Default::default() }
}

fn complete(endpoints: Vec<Endpoint>) -> Kind {
    Kind::Complete(NetworkDirectory { endpoints, ..NetworkDirectory::default() })
}

fn keys(directory: &Directory) -> Vec<String> {
    let peers = directory.peers(&"net".into());
    peers.keys().map(ToString::to_string).collect()
}

#[test]
fn peers_exclude_local_and_invalid_endpoints() {
    let mut directory = Directory::new("n1".into());
    let endpoints =
        vec![endpoint("a", "n1", "192.0.2.1"), endpoint("b", "n2", "192.0.2.2"), endpoint("c", "n3", "")];
    directory.apply(update(5, complete(endpoints))).unwrap();
    assert_eq!(keys(&directory), ["b"]);
    let difference = NetworkDifference {
        set_endpoints: vec![endpoint("d", "n3", "192.0.2.3")],
        removed_endpoints: vec!["b".into()],
        ..NetworkDifference::default()
    };
    directory.apply(update(6, Kind::Difference(difference.clone()))).unwrap();
    assert_eq!(keys(&directory), ["d"]);
    let back = directory.apply(update(4, Kind::Difference(difference))).unwrap_err();
    assert_eq!(back, Error::Backwards { network: "net".into(), from: 6, to: 4 });
    directory.apply(update(7, Kind::Gone(Gone {}))).unwrap();
    assert!(!directory.is_received(&"net".into()));
}

fn moment(index: u64) -> Moment {
    Moment { index, mark: 7 }
}

#[test]
fn a_new_stream_continues_from_the_last_moment() {
    let mut directory = Directory::new("n1".into());
    directory.apply(update(6, complete(vec![endpoint("b", "n2", "192.0.2.2")]))).unwrap();
    directory.advance(Some(moment(5)));
    assert_eq!(directory.index(&"net".into()), Some(5), "later changes may be missing");
    directory.start_stream();
    let known = Known { network_id: "net".into(), moment: Some(moment(5)) };
    assert_eq!((directory.highest_index(), directory.known()), (6, vec![known]));
    let since = |since| {
        let set_endpoints = vec![endpoint("c", "n3", "192.0.2.3")];
        Kind::Difference(NetworkDifference { set_endpoints, since, ..NetworkDifference::default() })
    };
    for wrong in [0, 4] {
        let refused = directory.apply(update(9, since(wrong)));
        assert_eq!(refused, Err(Error::Discontinuous("net".into())));
    }
    let back = Error::Backwards { network: "net".into(), from: 6, to: 5 };
    assert_eq!(directory.apply(update(5, since(5))), Err(back));
    directory.apply(update(9, since(5))).unwrap();
    directory.advance(Some(moment(9)));
    assert!(directory.is_current(&"net".into()));
    assert_eq!(keys(&directory), ["b", "c"]);
    assert!(
        directory.apply(update(10, since(5))).is_err(),
        "only the first change continues an earlier stream"
    );
    directory.require_complete();
    directory.start_stream();
    assert_eq!((directory.highest_index(), directory.known()), (9, vec![]));
}

#[test]
fn a_restored_entry_serves_names_and_can_be_continued() {
    let mut before = Directory::new("n1".into());
    before.apply(update(6, complete(vec![endpoint("b", "n2", "192.0.2.2")]))).unwrap();
    before.advance(Some(moment(6)));
    let mut directory = Directory::new("n1".into());
    for (network, saved) in before.to_save(false) {
        directory.restore(network.clone(), saved);
    }
    let network = "net".into();
    assert!(!directory.is_received(&network) && !directory.is_current(&network));
    assert_eq!(directory.endpoints(&network), before.endpoints(&network));
    assert_eq!(directory.known(), before.known());
    let since = NetworkDifference { since: 6, ..NetworkDifference::default() };
    directory.apply(update(8, Kind::Difference(since))).unwrap();
    assert!(directory.is_received(&network) && keys(&directory) == ["b"]);
}

#[test]
fn an_address_can_move_within_one_change_and_invalid_entries_are_skipped() {
    let mut directory = Directory::new("n1".into());
    let vip = |address: &str| VirtualIp {
        service_id: "s1".into(),
        service_name: "web".into(),
        addresses: vec![address.into()],
        ..VirtualIp::default()
    };
    let all = NetworkDirectory {
        endpoints: vec![endpoint("b", "n2", "192.0.2.2")],
        virtual_ips: vec![vip("10.0.9.2")],
        ..NetworkDirectory::default()
    };
    directory.apply(update(5, Kind::Complete(all))).unwrap();
    let difference = NetworkDifference {
        set_endpoints: vec![endpoint("a", "n2", "192.0.2.2")],
        removed_endpoints: vec!["b".into()],
        set_virtual_ips: vec![vip("nonsense")],
        ..NetworkDifference::default()
    };
    directory.apply(update(6, Kind::Difference(difference))).unwrap();
    let endpoints = directory.endpoints(&"net".into()).unwrap();
    assert_eq!(endpoints.address_owner([10, 0, 9, 3].into()), Some(&NameOwner::Task("a".into())));
    assert_eq!((endpoints.virtual_ips().count(), endpoints.name_owners("web").count()), (0, 0));
}

#[test]
fn without_a_moment_a_new_stream_must_send_everything() {
    let mut directory = Directory::new("n1".into());
    directory.apply(update(5, complete(vec![endpoint("b", "n2", "192.0.2.2")]))).unwrap();
    directory.start_stream();
    assert_eq!(keys(&directory), ["b"], "the kernel is still configured by it");
    assert!(!directory.is_current(&"net".into()));
    let difference = Kind::Difference(NetworkDifference::default());
    assert_eq!(directory.apply(update(9, difference)), Err(Error::Discontinuous("net".into())));
    directory.apply(update(3, complete(vec![]))).unwrap();
    assert!(directory.is_current(&"net".into()) && keys(&directory).is_empty());
}
