//! Pings tell a dead machine from a silent daemon.

use std::net::IpAddr;

use proto::model::NodeState::{Disconnected, Down, Ready};
use proto::model::TaskState;

use super::*;
use crate::fixtures::{in_state, service, task};

const ALL: &[u8] = &[1, 2, 3];

/// Three nodes, of which the last one runs a task.
struct Swarm {
    store: Store,
    liveness: Liveness,
    answering: Mutex<Vec<IpAddr>>,
    answers: Mutex<Vec<IpAddr>>,
}

impl Ping for Swarm {
    fn send(&self, to: IpAddr) -> bool {
        self.answers.lock().extend(self.answering.lock().contains(&to).then_some(to));
        true
    }

    fn answers(&self) -> Vec<IpAddr> {
        std::mem::take(&mut self.answers.lock())
    }
}

impl Swarm {
    async fn run(story: impl AsyncFnOnce(&Self)) {
        let store = store().await;
        put(&store, [1, 2, 3].map(node)).await;
        let web = service(1, &[]);
        put(&store, [web.clone()]).await;
        put(&store, [in_state(task(1, &web, 3, &[]), TaskState::Running)]).await;
        let swarm = Self {
            store,
            liveness: Liveness::default(),
            answering: Mutex::default(),
            answers: Mutex::default(),
        };
        beside_with(&swarm.store, &swarm.liveness, &swarm, story(&swarm)).await;
    }

    /// Lets time pass in which these nodes send heartbeats and answer pings. Returns the states of nodes 2 and 3.
    async fn pass(&self, seconds: u32, beating: &[u8], answering: &[u8]) -> [NodeState; 2] {
        *self.answering.lock() = answering.iter().map(|number| [192, 0, 2, *number].into()).collect();
        for _ in 0..seconds {
            tokio::time::sleep(Duration::from_secs(1)).await;
            beating.iter().for_each(|number| self.liveness.record(&node_id(*number)));
        }
        [2, 3].map(|number| state(&self.store, number))
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_machine_is_down_within_four_seconds_and_a_short_outage_is_no_death() {
    Swarm::run(async |swarm| {
        swarm.pass(15, ALL, ALL).await;
        swarm.pass(2, &[1, 2], &[1, 2]).await;
        assert_eq!(swarm.pass(5, ALL, ALL).await, [Ready, Ready]);
        assert_eq!(swarm.pass(4, &[1, 2], &[1, 2]).await, [Ready, Down]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_daemon_keeps_its_tasks_for_a_minute() {
    Swarm::run(async |swarm| {
        swarm.pass(15, ALL, ALL).await;
        assert_eq!(swarm.pass(15, &[1], ALL).await, [Ready, Ready]);
        assert_eq!(swarm.pass(45, &[1], ALL).await, [Down, Disconnected]);
        assert_eq!(swarm.pass(2, &[1, 3], ALL).await, [Down, Ready]);
        assert_eq!(swarm.pass(63, &[1], ALL).await, [Down, Down]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_dies_after_its_daemon_is_down_within_four_seconds() {
    Swarm::run(async |swarm| {
        swarm.pass(15, ALL, ALL).await;
        assert_eq!(swarm.pass(20, &[1, 2], ALL).await, [Ready, Disconnected]);
        assert_eq!(swarm.pass(4, &[1, 2], &[1, 2]).await, [Ready, Down]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn behind_a_firewall_that_drops_pings_only_heartbeats_count() {
    Swarm::run(async |swarm| {
        swarm.pass(15, ALL, ALL).await;
        assert_eq!(swarm.pass(30, ALL, &[1, 2]).await, [Ready, Ready]);
        assert_eq!(swarm.pass(15, &[1, 2], &[1, 2]).await, [Ready, Ready]);
        assert_eq!(swarm.pass(1, &[1, 2], &[1, 2]).await, [Ready, Down]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_loses_most_nodes_at_once_waits_for_three_periods() {
    Swarm::run(async |swarm| {
        swarm.pass(15, ALL, ALL).await;
        swarm.pass(10, &[1], &[1]).await;
        swarm.pass(1, &[1], &[1, 2]).await;
        assert_eq!(swarm.pass(5, ALL, ALL).await, [Ready, Ready]);
        assert_eq!(swarm.pass(16, &[1], &[1]).await, [Down, Down]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_held_up_blames_no_node() {
    Swarm::run(async |swarm| {
        swarm.pass(15, ALL, ALL).await;
        tokio::time::advance(Duration::from_mins(2)).await;

        // The nodes need a moment to open new sessions.
        assert_eq!(swarm.pass(10, &[], ALL).await, [Ready, Ready]);
        swarm.pass(2, ALL, ALL).await;
        assert_eq!(swarm.pass(4, &[1, 2], &[1, 2]).await, [Ready, Down]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_finds_the_dead_machine_of_the_old_one_at_once() {
    Swarm::run(async |swarm| {
        swarm.store.set_leadership(Leadership { leading: None, leader: Some(3) });
        swarm.pass(15, &[1], ALL).await;
        swarm.store.set_leadership(Leadership { leading: Some(Term(2)), leader: Some(1) });
        assert_eq!(swarm.pass(3, &[1], &[1, 2]).await, [Ready, Down]);
    })
    .await;
}
