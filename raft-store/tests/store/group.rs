//! Three real stores over TCP.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use proto::model::Reachability;
use proto::{Clock, Dial as _};
use raft_store::membership;
use raft_store::{Actor, Options, Transaction, UpdateError, Violation};
use tokio::time::Instant;

use crate::common::{
    Manager, Tcp, bounded, create_node, eventually, files, group, has_node, leader, objects,
};

#[tokio::test(flavor = "multi_thread")]
async fn all_managers_get_what_one_manager_writes() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b", "c"]).await;
    for writer in &managers {
        let id = format!("by-{}", writer.name);
        create_node(&writer.store, &id).await;
        assert!(writer.store.view().node(&id.as_str().into()).is_some(), "the writer sees it at once");
        for reader in &managers {
            has_node(&reader.store, &id).await;
        }
    }
    let versions = |manager: &Manager| {
        manager.store.view().nodes().iter().map(|node| (node.id.clone(), node.meta)).collect::<Vec<_>>()
    };
    assert_eq!(versions(&managers[0]), versions(&managers[1]));
    assert_eq!(versions(&managers[0]), versions(&managers[2]));

    // A violation is returned as the leader has found it.
    let create = |tx: &mut Transaction| {
        tx.create(objects::network("net", "10.0.9.0/24"));
        Ok::<_, Infallible>(())
    };
    managers[1].store.update(&Actor::System, create).await.unwrap();
    let overlapping = |tx: &mut Transaction| {
        tx.create(objects::network("other", "10.0.9.128/25"));
        Ok::<_, Infallible>(())
    };
    let refused = managers[2].store.update(&Actor::System, overlapping).await.unwrap_err();
    assert!(matches!(refused, UpdateError::Violated(Violation::SubnetOverlap { .. })), "{refused}");
    assert_eq!(managers[0].store.membership().members().len(), 3);
    let seen = managers[2].store.membership().status().await;
    assert!(seen.iter().all(|member| member.voter && member.reachability == Reachability::Reachable));
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_are_stamped_with_one_time_though_the_clocks_of_the_managers_differ() {
    const HOUR: Duration = Duration::from_secs(3600);
    let dir = tempfile::tempdir().unwrap();
    let mut managers: Vec<Manager> = Vec::new();
    for (name, ahead) in [("a", HOUR), ("b", Duration::ZERO), ("c", HOUR * 2)] {
        let clock = Clock::new(move || SystemTime::now() + ahead);
        let set_clock = |options: &mut Options| options.clock = clock;
        let manager = Manager::start_with(dir.path(), name, "127.0.0.1:0", set_clock).await;
        match managers.first() {
            None => manager.store.bootstrap(vec![objects::cluster().into()]).await.unwrap(),
            Some(first) => {
                first.store.membership().add(name.into(), manager.addr.clone()).await.unwrap();
            }
        }
        managers.push(manager);
    }
    for writer in &managers {
        create_node(&writer.store, &format!("by-{}", writer.name)).await;
    }
    let dead = managers.remove(leader(&managers).await);
    dead.kill().await;
    for writer in &managers {
        create_node(&writer.store, &format!("then-by-{}", writer.name)).await;
    }
    has_node(&managers[0].store, &format!("then-by-{}", managers[1].name)).await;
    let view = managers[0].store.view();
    let times: Vec<SystemTime> = view.nodes().iter().map(|node| node.meta.created_at).collect();
    let (first, last) = (times.iter().min().unwrap(), times.iter().max().unwrap());
    assert_eq!(times.len(), 5);
    assert!(last.duration_since(*first).unwrap() < HOUR / 2, "{times:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_after_the_leader_dies() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    create_node(&managers[1].store, "before").await;
    let dead = managers.remove(leader(&managers).await);
    assert_eq!(dead.name, "a");
    let term = dead.store.leadership().borrow().leading.unwrap();
    dead.kill().await;

    let died = Instant::now();
    create_node(&managers[0].store, "after").await;
    println!("a write waited {:?} for the next leader", died.elapsed());
    create_node(&managers[1].store, "after-too").await;
    for manager in &managers {
        for id in ["before", "after", "after-too"] {
            has_node(&manager.store, id).await;
        }
    }
    let leading = managers[leader(&managers).await].store.leadership().borrow().leading.unwrap();
    assert!(leading > term);

    // It returns with its data at another address, and catches up once the others know that address.
    let back = Manager::start(dir.path(), "a").await;
    has_node(&back.store, "before").await;
    let raft_id = managers[0].store.membership().add("a".into(), back.addr.clone()).await.unwrap();
    assert_eq!(raft_id, back.store.raft_id());
    has_node(&back.store, "after-too").await;
    assert_eq!(back.store.membership().members().len(), 3);
    create_node(&back.store, "by-the-one-that-came-back").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_data_is_there_after_a_restart_of_all_managers() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b", "c"]).await;
    for number in 0..20 {
        create_node(&managers[number % 3].store, &format!("node{number}")).await;
    }
    let addrs: Vec<_> = managers.iter().map(|manager| (manager.name.clone(), manager.addr.clone())).collect();
    for manager in managers {
        manager.stop().await;
    }
    let mut managers = Vec::new();
    for (name, addr) in &addrs {
        managers.push(Manager::start_with(dir.path(), name, addr, |_| {}).await);
    }
    for manager in &managers {
        for number in 0..20 {
            has_node(&manager.store, &format!("node{number}")).await;
        }
    }
    create_node(&managers[1].store, "afterwards").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_joins_late_gets_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let first = Manager::start(dir.path(), "a").await;
    first.store.bootstrap(vec![objects::cluster_with_snapshots(20, 0, 5).into()]).await.unwrap();
    let create = |tx: &mut Transaction| {
        tx.create(objects::allocated("net", "10.0.9.0/24", 4097));
        tx.create(objects::service("web", &["net"]));
        tx.create(objects::attached(objects::task("task", "web", 1), "net", "10.0.9.7/24"));
        Ok::<_, Infallible>(())
    };
    first.store.update(&Actor::System, create).await.unwrap();
    for number in 0..100 {
        create_node(&first.store, &format!("node{number}")).await;
    }
    eventually("a snapshot", || files(dir.path(), "a", "snapshot-0").pop()).await;

    let late = Manager::start(dir.path(), "b").await;
    let mut watch = late.store.watch();
    let raft_id = first.store.membership().add("b".into(), late.addr.clone()).await.unwrap();
    assert_eq!(raft_id, late.store.raft_id());
    has_node(&late.store, "node99").await;
    let view = late.store.view();
    assert_eq!(view.nodes().len(), 100);
    let subnet = "10.0.9.0/24".parse().unwrap();
    assert_eq!(view.cursors().last_address(&"net".into(), &subnet), Some("10.0.9.7".parse().unwrap()));
    // The watch has no gap.
    let mut seen = BTreeSet::new();
    while seen.len() < 100 {
        let commit = bounded("a commit", watch.next()).await.unwrap();
        seen.extend(
            commit
                .changes
                .iter()
                .filter_map(|change| change.after.as_ref()?.as_node().cloned())
                .map(|n| n.id.clone()),
        );
    }
    // The same holds after a restart from its own disk.
    let addr = late.addr.clone();
    late.stop().await;
    let late = Manager::start_with(dir.path(), "b", &addr, |_| {}).await;
    has_node(&late.store, "node99").await;
    create_node(&late.store, "both-are-there").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_can_be_removed_until_the_quorum_would_be_lost() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    // The request goes to a follower, and the leader hands over before it is removed.
    let leaving = leader(&managers).await;
    let follower = (leaving + 1) % 3;
    let raft_id = managers[leaving].store.raft_id();
    managers[follower].store.membership().remove(raft_id).await.unwrap();
    let gone = managers.remove(leaving);
    gone.stop().await;
    create_node(&managers[0].store, "two-are-left").await;
    eventually("two members", || (managers[0].store.membership().members().len() == 2).then_some(())).await;

    // With one of two managers dead there is no quorum, so writes fail with the reason.
    let dead = managers.pop().unwrap();
    let dead_id = dead.store.raft_id();
    dead.kill().await;
    let alive = &managers[0].store;
    let create = |tx: &mut Transaction| {
        tx.create(objects::node("never"));
        Ok::<_, Infallible>(())
    };
    let begun = Instant::now();
    let error = alive.update(&Actor::System, create).await.unwrap_err();
    assert!(matches!(error, UpdateError::NoQuorum(_) | UpdateError::Unknown(_)), "{error}");
    // It does not wait for the 10 s in which a leader must answer.
    assert!(begun.elapsed() < Duration::from_secs(8), "it took {:?}", begun.elapsed());
    assert_eq!(alive.leadership().borrow().leading, None);
    assert!(dead_id != alive.raft_id());
}

/// The removed member gets no notice, and its view of the group stays that of its last entry.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_knows_no_leader() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b", "c"]).await;
    let leading = leader(&managers).await;
    let out = &managers[(leading + 1) % 3].store;
    eventually("a known leader", || out.leadership().borrow().leader).await;
    managers[leading].store.membership().remove(out.raft_id()).await.unwrap();
    eventually("no leader", || out.leadership().borrow().leader.is_none().then_some(())).await;
    assert!(out.membership().members().iter().all(|member| !member.leader));
    let other = &managers[(leading + 2) % 3].store;
    assert_eq!(other.leadership().borrow().leader, Some(managers[leading].store.raft_id()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_loses_the_quorum_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    let leading = leader(&managers).await;
    let leader = managers.remove(leading);
    let dead = managers.pop().unwrap();
    let other = managers.pop().unwrap();
    let dead_id = dead.store.raft_id();
    dead.kill().await;
    let unreachable = || {
        let members = leader.store.membership().members();
        members
            .iter()
            .any(|m| m.raft_id == dead_id && m.reachability == Reachability::Unreachable)
            .then_some(())
    };
    eventually("the dead one is seen to be unreachable", unreachable).await;
    let refused = leader.store.membership().remove(other.store.raft_id()).await.unwrap_err();
    assert_eq!(refused, membership::Error::LosesQuorum { left: 1, of: 2, needed: 2 });
    leader.store.membership().remove(dead_id).await.unwrap();
    other.store.membership().remove(other.store.raft_id()).await.unwrap();
    other.stop().await;
    create_node(&leader.store, "alone").await;
    let refused = leader.store.membership().remove(leader.store.raft_id()).await.unwrap_err();
    assert_eq!(refused, membership::Error::LastManager);
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_over_without_an_election_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    let first = leader(&managers).await;
    let term = managers[first].store.leadership().borrow().leading.unwrap();
    let started = Instant::now();
    let next = managers[(first + 1) % 3].store.membership().transfer_leadership().await.unwrap();
    println!("handed over in {:?}", started.elapsed());
    assert_ne!(next, managers[first].store.raft_id());
    let old = managers[first].store.clone();
    eventually("the old leader knows", || old.leadership().borrow().leading.is_none().then_some(())).await;
    let late = |tx: &mut Transaction| {
        tx.create(objects::node("late"));
        Ok::<_, Infallible>(())
    };
    let refused = old.update_as_leader(&Actor::System, term, late).await.unwrap_err();
    assert_eq!(refused, UpdateError::LostLeadership);

    // A leader that is shut down hands over too. `simulation::scenarios` measures the time.
    managers.remove(leader(&managers).await).stop().await;
    create_node(&managers[0].store, "after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_more_than_4_mib_is_refused_with_its_size() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b"]).await;
    let create = |bytes: usize| {
        move |tx: &mut Transaction| {
            let mut node = objects::node("large");
            node.spec.annotations.labels.insert("much".into(), "x".repeat(bytes));
            tx.create(node);
            Ok::<_, Infallible>(())
        }
    };
    for manager in &managers {
        let refused = manager.store.update(&Actor::System, create(4 << 20)).await.unwrap_err();
        let UpdateError::TooLarge { bytes, max } = refused else { panic!("{refused}") };
        assert!(bytes > 4 << 20 && max == 4 << 20, "{bytes} {max}");
    }
    managers[1].store.update(&Actor::System, create(3 << 20)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_fails_in_time_and_says_why() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a"]).await;
    let membership = managers[0].store.membership();
    let refused = membership.add("x".into(), "127.0.0.1:1".into()).await.unwrap_err();
    let reason = "Connection refused (os error 111)".into();
    assert_eq!(refused, membership::Error::Unreachable { addr: "127.0.0.1:1".into(), reason });
    let other = Manager::start(dir.path(), "b").await;
    let wrong = membership.add("x".into(), other.addr.clone()).await.unwrap_err();
    assert!(matches!(&wrong, membership::Error::OtherNode { found, .. } if found == "b"), "{wrong}");
    assert_eq!(membership.members().len(), 1);
    // Adding a manager twice has the effect of adding it once.
    let raft_id = membership.add("b".into(), other.addr.clone()).await.unwrap();
    assert_eq!(membership.add("b".into(), other.addr.clone()).await.unwrap(), raft_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_accepts_messages_only_from_members_on_their_own_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    let gone = managers.pop().unwrap();
    managers[0].store.membership().remove(gone.store.raft_id()).await.unwrap();
    for manager in &managers {
        let left = || (manager.store.membership().members().len() == 2).then_some(());
        eventually("two members", left).await;
    }
    let [a, b] = &managers[..] else { panic!("two are left") };
    let (a_id, b_id, c_id) = (a.store.raft_id(), b.store.raft_id(), gone.store.raft_id());
    for (caller, claimed, heard) in
        [("c", c_id, false), ("c", a_id, false), ("x", 1, false), ("a", a_id, true)]
    {
        let code = speak(caller, claimed, b, b_id).await;
        let expected = if heard { tonic::Code::Ok } else { tonic::Code::PermissionDenied };
        assert_eq!(code, [expected; 4], "{caller} as {claimed:x}");
    }
    gone.kill().await;
    create_node(&b.store, "afterwards").await;
}

/// Sends each kind of message of a leader or candidate, without a term and so without effect, and returns the answers.
async fn speak(caller: &str, claimed: u64, to: &Manager, id: u64) -> [tonic::Code; 4] {
    use proto::raft as wire;
    let mut client = wire::raft_client::RaftClient::new(Tcp(caller.into()).channel(&to.addr));
    let vote = |committed| Some(proto::store::Vote { term: 0, candidate: claimed, committed });
    let code =
        |outcome: Result<(), tonic::Status>| outcome.err().map_or(tonic::Code::Ok, |status| status.code());
    let ballot = wire::VoteRequest { to: id, vote: vote(false), ..Default::default() };
    let voted = client.vote(ballot).await.map(drop);
    let append = wire::AppendRequest { to: id, vote: vote(true), ..Default::default() };
    let append = async {
        let mut answers = client.clone().append(tokio_stream::iter([append])).await?.into_inner();
        answers.message().await.map(drop)
    };
    let appended = append.await;
    let transfer = wire::TransferLeaderRequest { to: id, from: vote(true), ..Default::default() };
    let transferred = client.transfer_leader(transfer).await.map(drop);
    let header = wire::SnapshotHeader { to: id, vote: vote(true), ..Default::default() };
    let header = wire::SnapshotPart { part: Some(wire::snapshot_part::Part::Header(header)) };
    // The format is unknown, but only an accepted sender learns that.
    let installed = match client.install_snapshot(tokio_stream::iter([header])).await {
        Err(status) if status.code() == tonic::Code::FailedPrecondition => Ok(()),
        outcome => outcome.map(drop),
    };
    [voted, appended, transferred, installed].map(code)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_finds_the_group_after_all_others_were_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    let away = managers.pop().unwrap();
    let addr = away.addr.clone();
    away.kill().await;
    let new = Manager::start(dir.path(), "d").await;
    managers[0].store.membership().add("d".into(), new.addr.clone()).await.unwrap();
    let old = managers.remove(0);
    new.store.membership().remove(old.store.raft_id()).await.unwrap();
    old.stop().await;
    if !new.leads() {
        new.store.membership().transfer_leadership().await.unwrap();
    }
    eventually("the new one leads", || new.leads().then_some(())).await;
    create_node(&new.store, "by-a-stranger").await;
    let back = Manager::start_with(dir.path(), "c", &addr, |_| {}).await;
    has_node(&back.store, "by-a-stranger").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_writers_on_all_managers_lose_nothing_and_share_no_address() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b", "c"]).await;
    let create = |tx: &mut Transaction| {
        tx.create(objects::allocated("net", "10.0.9.0/24", 4097));
        tx.create(objects::service("web", &["net"]));
        Ok::<_, Infallible>(())
    };
    managers[0].store.update(&Actor::System, create).await.unwrap();
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..12usize {
        let store = managers[writer % 3].store.clone();
        writers.spawn(async move {
            for number in 0..5 {
                allocate(&store, &format!("task{writer}-{number}")).await;
            }
        });
    }
    bounded("the writers", writers.join_all()).await;
    let view = managers[0].store.view();
    managers[1].store.applied(view.index()).await;
    let view = managers[1].store.view();
    let addresses: BTreeSet<_> =
        view.tasks().iter().map(|task| task.attachments[0].addresses[0].addr()).collect();
    assert_eq!((view.tasks().len(), addresses.len()), (60, 60));
}

/// Takes the lowest free address, which all writers want.
async fn allocate(store: &raft_store::Store, id: &str) {
    loop {
        let take = |tx: &mut Transaction| {
            let subnet: ipnet::Ipv4Net = "10.0.9.0/24".parse().unwrap();
            let free =
                subnet.hosts().find(|host| tx.addresses().owner(&"net".into(), (*host).into()).is_none());
            let address = format!("{}/24", free.unwrap());
            tx.create(objects::attached(objects::task(id, "web", 1), "net", &address));
            Ok::<_, Infallible>(())
        };
        match store.update(&Actor::System, take).await {
            Ok(()) => return,
            Err(UpdateError::Violated(Violation::AddressTaken { .. })) => {}
            Err(error) => panic!("{error}"),
        }
    }
}
