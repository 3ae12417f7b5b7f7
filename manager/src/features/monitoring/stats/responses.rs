//! Keeps the recent responses of each route, as the entry nodes have counted them.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::model::{Route, Service, TaskId};
use proto::printable::abridged_to;
use proto::stats::RouteReport;

use super::traffic::RouteKey;

/// Older responses say nothing about the present.
const WINDOW: Duration = Duration::from_secs(10 * 60);
/// The reports of all nodes within this time share a bucket.
const BUCKET: Duration = Duration::from_secs(10);
/// A route with fewer responses in its last buckets is judged by earlier ones too.
const ENOUGH_RESPONSES: u64 = 20;

/// A cause or a task's id is never longer, whatever a node sends.
const MAX_NAME_BYTES: usize = 64;

#[derive(Clone, Debug, Default)]
pub struct Responses {
    pub all: u64,
    pub errors: u64,
    pub last_error: Option<LastError>,
}

#[derive(Clone, Debug)]
pub struct LastError {
    pub reported_at: SystemTime,
    /// The proxy's name for it, such as `connect_refused`.
    pub cause: String,
    pub task: TaskId,
}

impl Responses {
    fn new(report: &RouteReport, now: SystemTime) -> Self {
        let errors = report.errors.min(report.responses);
        let last_error = (errors > 0).then(|| LastError {
            reported_at: now,
            cause: abridged_to(&report.last_cause, MAX_NAME_BYTES).into(),
            task: TaskId::from(&*abridged_to(&report.last_failed_task, MAX_NAME_BYTES)),
        });
        Self { all: report.responses, errors, last_error }
    }

    fn with_earlier(self, earlier: &Self) -> Self {
        Self {
            all: self.all.saturating_add(earlier.all),
            errors: self.errors.saturating_add(earlier.errors),
            last_error: self.last_error.or_else(|| earlier.last_error.clone()),
        }
    }
}

struct Bucket {
    start: SystemTime,
    spec_version: u64,
    responses: Responses,
}

/// The buckets of each route, the oldest first.
#[derive(Default)]
pub struct RouteResponses(Mutex<HashMap<RouteKey, VecDeque<Bucket>>>);

impl RouteResponses {
    pub(super) fn record(&self, service: &Service, route: &Route, report: &RouteReport, now: SystemTime) {
        let responses = Responses::new(report, now);
        let spec_version = service.spec_version;

        let mut routes = self.0.lock();
        let buckets = routes.entry(RouteKey::new(service, route)).or_default();
        match buckets.back_mut().filter(|last| last.start + BUCKET > now && last.spec_version == spec_version)
        {
            Some(last) => last.responses = responses.with_earlier(&last.responses),
            None => buckets.push_back(Bucket { start: now, spec_version, responses }),
        }
    }

    /// The last responses since the service's spec has changed.
    pub fn recent(&self, service: &Service, route: &Route, now: SystemTime) -> Responses {
        let mut sum = Responses::default();
        for bucket in self.0.lock().get(&RouteKey::new(service, route)).into_iter().flatten().rev() {
            let is_outdated = bucket.start + WINDOW < now || bucket.spec_version != service.spec_version;
            if is_outdated || sum.all >= ENOUGH_RESPONSES {
                break;
            }
            sum = sum.with_earlier(&bucket.responses);
        }
        sum
    }

    /// A bucket lies in the future after the clock was set back.
    pub(super) fn expire(&self, now: SystemTime) {
        self.0.lock().retain(|_, buckets| {
            buckets.retain(|bucket| bucket.start + WINDOW >= now && bucket.start <= now + BUCKET);
            !buckets.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::service;

    #[test]
    fn errors_count_until_traffic_time_or_an_update_outdates_them() {
        let web = service(1, &[]);
        let routes = RouteResponses::default();
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let report = |responses, errors| RouteReport { responses, errors, ..RouteReport::default() };
        let route: Route = "shop:80".parse().unwrap();
        let recent = |service: &Service, seconds| {
            let Responses { all, errors, .. } = routes.recent(service, &route, at(seconds));
            (all, errors)
        };

        routes.record(&web, &route, &report(2, 2), at(0));
        routes.record(&web, &route, &report(3, u64::MAX), at(60));
        assert_eq!(recent(&web, 60), (5, 5));
        assert_eq!(recent(&web, 601), (3, 3));
        assert_eq!(recent(&Service { spec_version: 99, ..web.clone() }, 60), (0, 0));

        routes.record(&web, &route, &report(20, 0), at(70));
        assert_eq!(recent(&web, 70), (20, 0));

        routes.expire(at(700));
        assert!(routes.0.lock().is_empty());
    }
}
