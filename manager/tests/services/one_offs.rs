//! A leading manager cleans up after the client of a one-off task that has died.

use std::time::{Duration, SystemTime};

use proto::Clock;
use proto::model::{OneOff, Service};
use raft_store::Store;
use tokio::time::{Instant, sleep};

use crate::fixtures::{cluster, put, service, service_id};
use crate::swarm::{Swarm, soon};

#[tokio::test(start_paused = true)]
async fn the_leader_removes_a_job_whose_lease_has_expired() {
    let started_at = SystemTime::now();
    let start = Instant::now();
    let store = Store::in_memory_with_clock(Clock::new(move || started_at + start.elapsed()));
    let lease =
        OneOff { origin: "shop_web".into(), renewed_at: started_at, released_task: None, token: None };
    put(&store, [cluster()]).await;
    put(&store, [Service { one_off: Some(Box::new(lease)), ..service(1, &[]) }]).await;

    let swarm = Swarm::lead_on(store).await;
    let has_job = || swarm.store.view().service(&service_id(1)).is_some();

    sleep(OneOff::LEASE / 2).await;
    assert!(has_job());

    sleep(OneOff::LEASE / 2).await;
    let removal = async {
        while has_job() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    soon("the removal of the job", removal).await;
    swarm.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_leader_removes_the_job_of_a_revoked_token_before_its_lease_ends() {
    let started_at = SystemTime::now();
    let store = Store::in_memory_with_clock(Clock::new(move || started_at));
    let token = Some("revoked".into());
    let lease = OneOff { origin: "shop_web".into(), renewed_at: started_at, released_task: None, token };
    put(&store, [cluster()]).await;
    put(&store, [Service { one_off: Some(Box::new(lease)), ..service(1, &[]) }]).await;

    // The clock stands still, so the lease never ends.
    let swarm = Swarm::lead_on(store).await;
    let removal = async {
        while swarm.store.view().service(&service_id(1)).is_some() {
            sleep(Duration::from_secs(1)).await;
        }
    };
    soon("the removal of the job", removal).await;
    swarm.stop().await;
}
