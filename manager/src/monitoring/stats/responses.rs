//! Keeps the recent responses of each service's routes, as the entry nodes have counted them.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::model::{Service, ServiceId};
use proto::stats::RouteReport;

/// Older responses say nothing about the present.
const WINDOW: Duration = Duration::from_secs(10 * 60);
/// The reports of all nodes within this time share a bucket.
const BUCKET: Duration = Duration::from_secs(10);
/// A route with fewer responses in its last buckets is judged by earlier ones too.
const ENOUGH_RESPONSES: u64 = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Responses {
    pub all: u64,
    pub errors: u64,
}

impl Responses {
    const fn add(&mut self, other: Self) {
        self.all = self.all.saturating_add(other.all);
        self.errors = self.errors.saturating_add(other.errors);
    }
}

struct Bucket {
    start: SystemTime,
    spec_version: u64,
    responses: Responses,
}

/// The buckets of each service, the oldest first.
#[derive(Default)]
pub struct RouteResponses(Mutex<HashMap<ServiceId, VecDeque<Bucket>>>);

impl RouteResponses {
    pub(super) fn record(&self, service: &Service, report: &RouteReport, now: SystemTime) {
        let responses = Responses { all: report.responses, errors: report.errors.min(report.responses) };
        let spec_version = service.spec_version;

        let mut services = self.0.lock();
        let buckets = services.entry(service.id.clone()).or_default();
        match buckets.back_mut().filter(|last| last.start + BUCKET > now && last.spec_version == spec_version)
        {
            Some(last) => last.responses.add(responses),
            None => buckets.push_back(Bucket { start: now, spec_version, responses }),
        }
    }

    /// The last responses since the service's spec has changed.
    pub fn recent(&self, service: &Service, now: SystemTime) -> Responses {
        let mut sum = Responses::default();
        for bucket in self.0.lock().get(&service.id).into_iter().flatten().rev() {
            let is_outdated = bucket.start + WINDOW < now || bucket.spec_version != service.spec_version;
            if is_outdated || sum.all >= ENOUGH_RESPONSES {
                break;
            }
            sum.add(bucket.responses);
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

        routes.record(&web, &report(2, 2), at(0));
        routes.record(&web, &report(3, u64::MAX), at(60));
        assert_eq!(routes.recent(&web, at(60)), Responses { all: 5, errors: 5 });
        assert_eq!(routes.recent(&web, at(601)), Responses { all: 3, errors: 3 });
        assert_eq!(routes.recent(&Service { spec_version: 99, ..web.clone() }, at(60)), Responses::default());

        routes.record(&web, &report(20, 0), at(70));
        assert_eq!(routes.recent(&web, at(70)), Responses { all: 20, errors: 0 });

        routes.expire(at(700));
        assert!(routes.0.lock().is_empty());
    }
}
