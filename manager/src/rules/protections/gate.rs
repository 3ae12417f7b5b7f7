//! Compares and copies the options of a route that decide who gets in.

use proto::model::{Route, Tls};

use super::Loosening;
use crate::rules::routes::are_covered;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Gate {
    Allow,
    BasicAuth,
    ForwardAuth,
    Maintenance,
}

impl Gate {
    pub const ALL: [Self; 4] = [Self::Allow, Self::BasicAuth, Self::ForwardAuth, Self::Maintenance];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::BasicAuth => "basic-auth",
            Self::ForwardAuth => "forward-auth",
            Self::Maintenance => "maintenance",
        }
    }

    pub const fn is_set(self, route: &Route) -> bool {
        match self {
            Self::Allow => !route.access.allowed.is_empty(),
            Self::BasicAuth => route.access.basic_auth.is_some(),
            Self::ForwardAuth => route.access.forward_auth.is_some(),
            Self::Maintenance => route.maintenance.is_some(),
        }
    }

    /// Returns whether `route` lets in nobody whom this option of `limit` turns away. A login must stay encrypted.
    pub fn holds(self, route: &Route, limit: &Route) -> bool {
        if !self.is_set(limit) || !self.is_set(route) {
            return !self.is_set(limit);
        }

        // A trusted address can claim to be any client.
        let trusts_no_more = are_covered(&route.trusted, &limit.trusted);
        let keeps_tls = limit.tls == Tls::None || route.tls != Tls::None;
        match self {
            Self::Allow => are_covered(&route.access.allowed, &limit.access.allowed) && trusts_no_more,
            Self::BasicAuth => route.access.basic_auth == limit.access.basic_auth && keeps_tls,
            Self::ForwardAuth => {
                let mut pair = route.access.forward_auth.iter().zip(&limit.access.forward_auth);
                keeps_tls
                    && pair.all(|(auth, limit)| {
                        auth.url == limit.url
                            && auth.keeps_method == limit.keeps_method
                            && limit.headers.iter().all(|name| auth.headers.contains(name))
                    })
            }
            Self::Maintenance => route.maintenance.iter().zip(&limit.maintenance).all(|(own, limit)| {
                own.allowed.is_empty() || (are_covered(&own.allowed, &limit.allowed) && trusts_no_more)
            }),
        }
    }

    pub(super) fn loosening(self, old: &Route, new: &Route) -> Option<Loosening> {
        (!self.holds(new, old)).then(|| Loosening::of(self.is_set(new), self.holds(old, new)))
    }

    /// Copies the option, with the `trust` or `tls` on which it relies.
    pub fn copy(self, from: &Route, to: &mut Route) {
        match self {
            Self::Allow => to.access.allowed.clone_from(&from.access.allowed),
            Self::BasicAuth => to.access.basic_auth.clone_from(&from.access.basic_auth),
            Self::ForwardAuth => to.access.forward_auth.clone_from(&from.access.forward_auth),
            Self::Maintenance => to.maintenance.clone_from(&from.maintenance),
        }

        match self {
            _ if self.holds(to, from) => {}
            Self::BasicAuth | Self::ForwardAuth => to.tls.clone_from(&from.tls),
            Self::Allow | Self::Maintenance => {
                to.trusted.clone_from(&from.trusted);
                to.trusted_headers.clone_from(&from.trusted_headers);
            }
        }
    }
}
