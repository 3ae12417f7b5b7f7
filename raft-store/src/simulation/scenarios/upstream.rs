//! Repeats the faults that later versions of openraft have fixed, to show that they do not reach the store.

use super::*;
use crate::host::random;
use crate::state::codec::encode_proposal;

/// Creates nodes through `leading`, which nobody confirms, and waits until the machine `stores` has the entries.
///
/// The leader gets all nodes in one batch, since it would make the next batch only after this one is committed.
async fn store_without_commit(
    world: &Arc<World>,
    leading: usize,
    stores: usize,
    ids: &'static [&'static str],
) {
    let end = replicated(world, stores).log.range().end + ids.len() as u64;
    let (process, store) = world.machines[leading].process().zip(world.machines[leading].store()).unwrap();
    let member = replicated(world, leading);

    process.spawn(async move {
        let create = |id: &&str| {
            let mut tx = Transaction::new(store.view(), store.now());
            tx.create(crate::fixtures::node(id));
            encode_proposal(&tx.into_proposal(random(), None).unwrap())
        };
        let batch = ids.iter().map(create).collect();
        drop(Box::pin(member.propose_all(batch)).await);
    });
    wait_until(world, "the entries are stored", || replicated(world, stores).log.range().end >= end).await;
}

/// openraft 0.10.0-alpha.37 can read the commit index for the messages of an old leader after a later one has set it.
#[test]
fn an_old_leader_cannot_commit_its_entries_with_the_commit_index_of_a_later_one() {
    simulate(3, async |world| {
        start_group(world).await;
        let old = leader(world).await;
        let (behind, next) = ((old + 1) % 3, (old + 2) % 3);
        let leading = |machine: usize| world.machines[machine].store().unwrap().leadership().borrow().leading;
        let (term, old_id) = (leading(old).unwrap(), replicated(world, old).raft_id);
        for (from, to) in [(old, next), (next, old), (behind, next), (next, behind), (behind, old)] {
            world.network.cut(from, to);
        }
        // The entry never reaches the disk of the leader.
        world.machines[old].set_disk(Duration::from_secs(1 << 20));
        store_without_commit(world, old, behind, &["lost"]).await;
        world.machines[old].kill();
        world.machines[old].clear().await;
        world.machines[old].set_disk(Duration::from_millis(1));
        world.network.cut(old, behind);
        world.network.mend_between(old, next);
        boot(world, old);
        wait_until(world, "it is up", || world.machines[old].store().is_some()).await;
        make(world, next, "kept").await;
        if leader(world).await == old {
            world.machines[old].hand_over();
        }
        wait_until(world, "the next one leads", || leading(next).is_some()).await;

        let (stale, addr) = (replicated(world, behind), world.machines[behind].addr());
        let last = stale.log.range().end - 1;
        let message = wire::AppendRequest {
            to: stale.raft_id,
            vote: Some(put_vote(&Vote::new_committed(term.0, old_id))),
            previous: Some(put_log_id(&log_id(term, last))),
            committed: Some(put_log_id(&log_id(leading(next).unwrap(), last + 1))),
            ..wire::AppendRequest::default()
        };
        drop(stale);
        world.network.mend_between(old, behind);
        world.network.cut(behind, old);
        let (process, sender) = (world.machines[old].process().unwrap(), replicated(world, old));
        process.spawn(async move {
            let mut client = sender.peers.client(&addr, ConnectionClass::Entries);
            drop(client.append(futures_util::stream::iter([message])).await);
        });
        wait(world, Duration::from_millis(100)).await;
        let view = world.machines[behind].store().unwrap().view();
        assert!(view.node(&"lost".into()).is_none(), "an entry was applied that was never committed");
        world.network.mend();
        everywhere(world, &[0, 1, 2], "kept").await;
    });
}

/// The leader has not received the acknowledgements, so it sends a snapshot to a member that has the entries.
#[test]
fn a_snapshot_that_ends_inside_the_log_only_commits_the_entries_up_to_its_end() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let (behind, other) = ((leading + 1) % 3, (leading + 2) % 3);
        for (from, to) in [(leading, other), (other, leading), (behind, leading)] {
            world.network.cut(from, to);
        }
        store_without_commit(world, leading, behind, &["one", "two", "three"]).await;
        let member = replicated(world, behind);
        let vote = member.metrics().vote;
        let last = member.log.range().end - 2;
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(Term(vote.leader_id.term), last)),
            last_membership: StoredMembers::clone(&member.metrics().membership_config),
        };
        let file = member.snapshots.build(&meta, &ReplicatedState::default()).unwrap();
        let snapshot = Snapshot { meta, snapshot: Arc::new(file) };
        let process = world.machines[behind].process().unwrap();
        let installing =
            process.spawn(async move { Box::pin(install(&member, vote, snapshot)).await.unwrap() });
        wait_until(world, "it is confirmed", || installing.is_finished()).await;
        assert_eq!(installing.await.unwrap(), vote);
        let view = || world.machines[behind].store().unwrap().view();
        wait_until(world, "the entries are applied", || view().node(&"two".into()).is_some()).await;
        assert!(view().node(&"three".into()).is_none());
        world.network.mend();
        everywhere(world, &[0, 1, 2], "three").await;
    });
}

/// The first late answer commits an entry, so the old leader sends its commit index to the other member. openraft
/// 0.10.0-alpha.37 takes the second late answer for the answer to that request.
#[test]
fn late_answers_do_not_confirm_a_read_on_a_deposed_leader() {
    simulate(3, async |world| {
        start_group(world).await;
        let old = leader(world).await;
        let others = [(old + 1) % 3, (old + 2) % 3];
        make(world, old, "first").await;
        everywhere(world, &[0, 1, 2], "first").await;
        wait(world, Timing::default().heartbeat).await;
        world.network.refuse_calls(old);
        others.iter().for_each(|other| world.network.cut(*other, old));
        store_without_commit(world, old, others[0], &["answered-late"]).await;
        let end = |machine: usize| replicated(world, machine).log.range().end;
        wait_until(world, "both have the entry", || end(others[1]) == end(old)).await;
        others.iter().for_each(|other| world.network.cut(old, *other));
        make(world, others[0], "unseen").await;

        let (process, member) = (world.machines[old].process().unwrap(), replicated(world, old));
        let reading = process.spawn(async move { leader_read_index(&member).await });
        let deliver_answers = |other: usize| {
            world.network.mend_between(old, other);
            world.network.cut(old, other);
        };
        deliver_answers(others[0]);
        let view = || world.machines[old].store().unwrap().view();
        wait_until(world, "the entry is committed", || view().node(&"answered-late".into()).is_some()).await;
        assert!(!reading.is_finished() && view().node(&"unseen".into()).is_none());
        deliver_answers(others[1]);
        wait_until(world, "the read ends", || reading.is_finished()).await;
        assert_eq!(reading.await.unwrap(), None, "the read misses a committed change");
    });
}

/// In openraft 0.10.0-alpha.37 a leader that has begun to hand over neither writes nor starts an election again.
#[test]
fn the_group_gets_a_leader_after_a_failed_hand_over() {
    simulate(3, async |world| {
        start_group(world).await;
        let old = leader(world).await;
        let (lost, behind) = ((old + 1) % 3, (old + 2) % 3);
        // The remaining member lacks an entry and misses the hand-over.
        world.network.cut(old, behind);
        make(world, old, "first").await;
        world.machines[lost].kill();
        world.machines[lost].clear().await;
        world.machines[lost].stay_down();
        world.machines[old].hand_over();
        wait(world, Duration::from_secs(15)).await;
        world.network.mend();
        let leads = || replicated(world, behind).leadership.borrow().leading.is_some();
        wait_until(world, "the remaining member leads", leads).await;
        make(world, old, "second").await;
        everywhere(world, &[old, behind], "second").await;
    });
}

/// openraft 0.10.0-alpha.37 may apply entries while a snapshot that covers them still waits in its queue. Here the second
/// snapshot waits behind the first one, and the member has an entry that it has not applied.
#[test]
fn no_entry_is_applied_ahead_of_a_snapshot_that_waits() {
    simulate(3, async |world| {
        start_group(world).await;
        let leading = leader(world).await;
        let (behind, other) = ((leading + 1) % 3, (leading + 2) % 3);
        world.network.cut(leading, other);
        world.network.cut(behind, leading);
        store_without_commit(world, leading, behind, &["stored"]).await;
        world.network.cut(leading, behind);
        world.network.mend_between(leading, other);

        let (member, mut snapshots) = (replicated(world, behind), Vec::new());
        for id in ["one", "two"] {
            make(world, leading, id).await;
            let (meta, state) = snapshot_of(world, leading).await;
            snapshots
                .push(Snapshot { snapshot: Arc::new(member.snapshots.build(&meta, &state).unwrap()), meta });
        }
        world.machines[behind].set_disk(Duration::from_millis(200));
        let vote = replicated(world, leading).metrics().vote;
        let installing = world.machines[behind].process().unwrap().spawn(async move {
            join_all(snapshots.into_iter().map(|snapshot| Box::pin(install(&member, vote, snapshot)))).await
        });
        wait_until(world, "both are installed", || installing.is_finished()).await;
        assert!(installing.await.unwrap().iter().all(Result::is_ok));
        everywhere(world, &[0, 1, 2], "two").await;
    });
}

/// Lets the machine take a snapshot of all its entries, and returns the content.
async fn snapshot_of(world: &Arc<World>, machine: usize) -> (SnapshotMeta, ReplicatedState) {
    let member = replicated(world, machine);
    let taking = world.machines[machine].process().unwrap().spawn(async move {
        let last = member.log.range().end - 1;
        while member.metrics().snapshot.is_none_or(|taken| taken.index < last) {
            member.raft.trigger().snapshot().await.unwrap();
            sleep(Duration::from_millis(50)).await;
        }
        let taken = member.raft.get_snapshot().await.unwrap().unwrap();
        member.snapshots.restore(&taken.snapshot).unwrap()
    });
    wait_until(world, "a snapshot is taken", || taking.is_finished()).await;
    taking.await.unwrap()
}
