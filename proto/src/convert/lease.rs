//! Converts leases, and the messages that renew them.

use ::lease::{Answer, Arming, Grantor, Request, Timing};

use super::Error;
use super::enums::enum_in;
use super::scalar::{duration, duration_out, id, meta_in, meta_out, required, time_in, time_out};
use crate::lease::{self as wire, grantor, renew_request::Change};
use crate::model::{Lease, LeaseId};

impl TryFrom<wire::Lease> for Lease {
    type Error = Error;

    fn try_from(lease: wire::Lease) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", lease.id)?,
            meta: meta_in(lease.meta)?,
            volumes: lease.volumes.into_iter().map(Into::into).collect(),
            holder: id("holder_id", lease.holder_id)?,
            standby: id("standby_id", lease.standby_id)?,
            timing: Timing { length: required("length", duration("length", lease.length)?)? },
            managers: required("managers", lease.managers)?.try_into()?,
            lost_at: time_in("lost_at", lease.lost_at)?,
            has_expired: lease.has_expired,
        })
    }
}

impl From<&Lease> for wire::Lease {
    fn from(lease: &Lease) -> Self {
        Self {
            id: lease.id.to_string(),
            meta: meta_out(&lease.meta),
            volumes: lease.volumes.iter().map(ToString::to_string).collect(),
            holder_id: lease.holder.to_string(),
            standby_id: lease.standby.to_string(),
            length: duration_out(lease.timing.length),
            managers: Some(lease.managers.into()),
            lost_at: lease.lost_at.and_then(time_out),
            has_expired: lease.has_expired,
        }
    }
}

impl TryFrom<wire::Grantor> for Grantor {
    type Error = Error;

    fn try_from(grantor: wire::Grantor) -> Result<Self, Error> {
        let arming = match grantor.arming {
            None | Some(grantor::Arming::Armed(false)) => Arming::Pending,
            Some(grantor::Arming::Armed(true)) => Arming::Armed,
            Some(grantor::Arming::Disarmed(cause)) => {
                Arming::Disarmed(enum_in::<wire::Cause, _>("disarmed", cause)?)
            }
        };
        Ok(Self { arming, waivers: grantor.waivers, is_revoked: grantor.is_revoked })
    }
}

impl From<Grantor> for wire::Grantor {
    fn from(grantor: Grantor) -> Self {
        let arming = match grantor.arming {
            Arming::Pending => None,
            Arming::Armed => Some(grantor::Arming::Armed(true)),
            Arming::Disarmed(cause) => Some(grantor::Arming::Disarmed(wire::Cause::from(cause).into())),
        };
        Self { arming, waivers: grantor.waivers, is_revoked: grantor.is_revoked }
    }
}

impl TryFrom<wire::RenewRequest> for Request {
    type Error = Error;

    fn try_from(request: wire::RenewRequest) -> Result<Self, Error> {
        Ok(match request.change {
            None => Self::Renew,
            Some(Change::Arm(waivers)) => Self::Arm { waivers },
            Some(Change::Disarm(cause)) => Self::Disarm(enum_in::<wire::Cause, _>("disarm", cause)?),
        })
    }
}

impl wire::RenewRequest {
    pub fn new(lease: &LeaseId, request: Request) -> Self {
        let change = match request {
            Request::Renew => None,
            Request::Arm { waivers } => Some(Change::Arm(waivers)),
            Request::Disarm(cause) => Some(Change::Disarm(wire::Cause::from(cause).into())),
        };
        Self { lease_id: lease.to_string(), change }
    }
}

impl TryFrom<wire::RenewResponse> for Answer {
    type Error = Error;

    fn try_from(response: wire::RenewResponse) -> Result<Self, Error> {
        Ok(Self {
            verdict: enum_in::<wire::Verdict, _>("verdict", response.verdict)?,
            grantor: required("grantor", response.grantor)?.try_into()?,
        })
    }
}

impl From<Answer> for wire::RenewResponse {
    fn from(answer: Answer) -> Self {
        Self { verdict: wire::Verdict::from(answer.verdict).into(), grantor: Some(answer.grantor.into()) }
    }
}
