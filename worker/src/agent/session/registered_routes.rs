//! Tells managers about new routes of the host, so that new networks do not get subnets that this node uses itself.
//!
//! A manager learns the routes when the node registers, so a new route ends the session. While new routes keep coming,
//! the sessions last longer and longer, and each registration has all routes that have come meanwhile.
//!
//! Users create bridges all the time, and tasks cannot reach them. So a new one waits for the next registration.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use engine::network::HostRoutes;
use ipnet::IpNet;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::Error;
use crate::description::has_new_route;

/// With its jitter, the longest pause takes 1 to 2 minutes. If no new route comes for this time after a pause, the next
/// one is short again.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
const PAUSES: ExponentialBuilder = backoff::between(Duration::from_millis(50), LONGEST_PAUSE);

/// The pauses after reports of new routes, which all sessions of the worker share.
pub struct RouteReports(Mutex<Pause>);

struct Pause {
    end: Instant,
    following: ExponentialBackoff,
}

impl Default for RouteReports {
    fn default() -> Self {
        Self(Mutex::new(Pause { end: Instant::now(), following: PAUSES.build() }))
    }
}

impl RouteReports {
    async fn until_pause_ends(&self) {
        let end = self.0.lock().end;
        sleep_until(end).await;
    }

    fn begin_pause(&self) {
        let (mut pause, now) = (self.0.lock(), Instant::now());
        if now.duration_since(pause.end) > LONGEST_PAUSE {
            pause.following = PAUSES.build();
        }
        pause.end = now + backoff::next(&mut pause.following);
    }
}

/// The host's routes that a manager knows, and the present ones.
pub struct RegisteredRoutes {
    registered: HostRoutes,
    latest: watch::Receiver<Option<HostRoutes>>,
}

impl RegisteredRoutes {
    /// Waits until the routes are read for the first time.
    pub async fn read(mut latest: watch::Receiver<Option<HostRoutes>>) -> Self {
        // An error means that this node stops.
        let registered = latest.wait_for(Option::is_some).await.ok().and_then(|routes| routes.clone());
        Self { registered: registered.unwrap_or_default(), latest }
    }

    /// The destinations for the registration.
    pub fn all(&self) -> BTreeSet<IpNet> {
        &self.registered.others | &self.registered.bridges
    }

    pub fn has_ipv6_egress(&self) -> bool {
        self.registered.has_ipv6_egress
    }

    /// Returns an error once the node has a route that the manager does not know, but not before the pause after the
    /// last report ends.
    pub async fn until_new(self, reports: &RouteReports) -> Result<Infallible, Error> {
        let Self { registered, mut latest } = self;
        let has_new = |latest: &Option<HostRoutes>| {
            latest.as_ref().is_some_and(|latest| {
                has_new_route(&registered.others, &latest.others)
                    || latest.has_ipv6_egress != registered.has_ipv6_egress
            })
        };
        while latest.wait_for(has_new).await.is_ok() {
            reports.until_pause_ends().await;
            // The route may have gone during the pause.
            let is_still_new = has_new(&latest.borrow());
            if is_still_new {
                reports.begin_pause();
                return Err(Error::NewRoute);
            }
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_bridge_ends_no_session_and_is_in_the_next_registration() {
        let (routes, latest) = watch::channel(Some(HostRoutes::default()));
        let (session, reports) = (RegisteredRoutes::read(latest.clone()).await, RouteReports::default());
        let bridges = BTreeSet::from(["172.19.0.0/16".parse().unwrap()]);
        routes.send_replace(Some(HostRoutes { bridges: bridges.clone(), ..HostRoutes::default() }));
        assert!(tokio::time::timeout(4 * LONGEST_PAUSE, session.until_new(&reports)).await.is_err());
        assert_eq!(RegisteredRoutes::read(latest).await.all(), bridges);
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_between_reports_grow_while_new_routes_keep_coming() {
        let (routes, latest) = watch::channel(Some(HostRoutes::default()));
        let reports = RouteReports::default();
        // The time from a new route to the end of the session.
        let report = async |number: u8| {
            let session = RegisteredRoutes::read(latest.clone()).await;
            let (route, start) = (format!("10.{number}.0.0/16").parse().unwrap(), Instant::now());
            routes.send_modify(|routes| _ = routes.get_or_insert_default().others.insert(route));
            assert!(matches!(session.until_new(&reports).await, Err(Error::NewRoute)));
            start.elapsed()
        };
        let (at_once, mut delay) = (Duration::from_millis(10), Duration::ZERO);
        assert!(report(0).await < at_once);
        for number in 1..=15 {
            delay = report(number).await;
        }
        assert!((59..=121).contains(&delay.as_secs()), "{delay:?}");

        tokio::time::sleep(4 * LONGEST_PAUSE).await;
        assert!(report(16).await < at_once);
        delay = report(17).await;
        assert!(delay < Duration::from_secs(1), "{delay:?}");
    }
}
