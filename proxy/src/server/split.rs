//! Chooses among the services that have the same host name and path. See `docs/internals/switching.md`.
//!
//! Invariant: whichever share is chosen, the request has to pass the protections of all of them.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use http::HeaderMap;
use proto::model::{Route, Tls};

use super::headers;
use super::target::Target;

/// 2^32 divided by the golden ratio. Its multiples cover the range evenly, however few of them are taken.
const GOLDEN_STEP: u32 = 0x9E37_79B9;

#[derive(Default)]
pub struct Split {
    /// The shares as their services have declared them, in the same order on all nodes.
    declared: Vec<Arc<Target>>,
    /// The shares that get requests, each with the protections of all.
    active: Vec<Arc<Target>>,
    position: AtomicU32,
}

impl Split {
    pub fn add(&mut self, share: Arc<Target>) {
        self.declared.push(share);
        self.declared.sort_by(|a, b| a.service.name.cmp(&b.service.name));
        self.activate();
    }

    pub fn remove(&mut self, share: &Arc<Target>) {
        self.declared.retain(|other| !Arc::ptr_eq(other, share));
        self.activate();
    }

    pub fn is_empty(&self) -> bool {
        self.declared.is_empty()
    }

    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        self.declared.iter().map(|share| &share.route)
    }

    pub fn choose(&self, headers: &HeaderMap) -> Option<&Arc<Target>> {
        if let [only] = &self.active[..] {
            return Some(only);
        }

        self.choose_among(headers, |share| share.service.has_working_task())
            .or_else(|| self.choose_among(headers, |share| share.service.is_replacing()))
            .or_else(|| self.choose_among(headers, |_| true))
    }

    fn choose_among(&self, headers: &HeaderMap, is_usable: fn(&Target) -> bool) -> Option<&Arc<Target>> {
        let shares = Vec::from_iter(self.active.iter().filter(|share| is_usable(share)));

        let has_session = |share: &Target| {
            share.route.is_sticky && headers::cookie(headers, &share.service.cookie).is_some()
        };
        if let Some(sticky) = shares.iter().copied().find(|share| has_session(share)) {
            return Some(sticky);
        }

        // An active share has the weight 0 only if all have.
        let weight = |share: &Target| u64::from(share.route.effective_weight().max(1));
        let total: u64 = shares.iter().map(|share| weight(share)).sum();
        let point = (u64::from(self.position.fetch_add(GOLDEN_STEP, Relaxed)) * total) >> u32::BITS;

        let mut end = 0;
        shares.into_iter().find(|share| {
            end += weight(share);
            point < end
        })
    }

    fn activate(&mut self) {
        if self.declared.len() <= 1 {
            return self.active.clone_from(&self.declared);
        }

        let is_idle = |share: &Arc<Target>| share.route.effective_weight() == 0;
        let are_all_idle = self.declared.iter().all(is_idle);
        let active = self.declared.iter().filter(|share| are_all_idle || !is_idle(share));
        self.active = active.map(|share| Arc::new(with_protections_of(&self.declared, share))).collect();
    }
}

fn with_protections_of(shares: &[Arc<Target>], share: &Target) -> Target {
    let mut joined = share.clone();
    for other in shares {
        if joined.route.tls == Tls::None {
            joined.route.tls = other.route.tls.clone();
        }
        for gate in &other.gates {
            if !joined.gates.iter().any(|known| Arc::ptr_eq(known, gate)) {
                joined.gates.push(gate.clone());
            }
        }
    }
    joined
}
