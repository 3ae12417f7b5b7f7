use proto::Clock;
use proto::model::Cluster;

use super::*;
use crate::features::network::routes::fixtures::{day, store_with};
use crate::fixtures::put;

async fn poller(hosts: &[&str]) -> Poller {
    let clock = Clock::new(|| day(20));
    let clocks = Clocks { wall: clock.clone(), swarm: clock };
    Poller { store: store_with(hosts).await, clocks, schedule: Mutex::default() }
}

fn due(poller: &Poller) -> Vec<String> {
    let list = poller.list(&poller.store.view());
    list.iter().filter(|(_, due)| *due == Due::Now).map(|(host, _)| host.to_string()).collect()
}

fn answer(poller: &Poller, host: &str, result: Result<Duration, Error>) {
    let mut tx = Transaction::trial_on(poller.store.view(), day(20));
    let question = poller.load(&tx, &host.into()).unwrap();
    match result {
        Ok(retry_after) => {
            let answer = Answer { renewal: CertificateRenewal::Regular, retry_after };
            poller.complete(&question, &answer, &mut tx);
        }
        Err(error) => poller.fail(&question, &error, &mut tx),
    }
}

#[test]
fn certificates_are_spread_over_the_window() {
    let window = day(60)..day(62);
    let times = Vec::from_iter((0..100).map(|serial| pick(&window, &serial.to_string()).unwrap()));

    assert!(times.iter().all(|time| window.contains(time)));
    assert!((30..70).contains(&times.iter().filter(|time| **time < day(61)).count()));
    assert_eq!(pick(&(day(62)..day(60)), "1"), None);
}

#[tokio::test]
async fn new_settings_end_no_pause_that_the_ca_has_asked_for() {
    let poller = poller(&["a.test", "b.test", "c.test"]).await;
    answer(&poller, "a.test", Ok(MAX_PAUSE));
    answer(&poller, "b.test", Err(Error::RateLimited { detail: "busy".into(), retry_after: MAX_PAUSE }));
    answer(&poller, "c.test", Err(Error::unreachable("unknown issuer")));
    assert!(due(&poller).is_empty());

    let mut cluster = Cluster::clone(poller.store.view().cluster().unwrap());
    cluster.spec.acme.email = "admin@shop.test".into();
    put(&poller.store, [cluster]).await;
    assert_eq!(due(&poller), ["c.test"]);
}

#[tokio::test]
async fn a_backlog_is_listed_only_as_far_as_it_fills_the_slots() {
    let hosts = ["a.test", "b.test", "c.test", "d.test"];
    let poller = poller(&hosts).await;
    assert_eq!(due(&poller), hosts);

    for (answered, next) in [("b.test", "a.test c.test"), ("a.test", "c.test d.test"), ("c.test", "d.test")] {
        answer(&poller, answered, Ok(MAX_PAUSE));
        assert_eq!(due(&poller).join(" "), next);
    }
}
