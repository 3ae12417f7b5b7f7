//! Serves the calls that add, list, test and remove targets. `access` admits only admins.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use proto::model::{Meta, NameRule, NotifyTarget, NotifyTargetId, Sensitive};
use proto::notify::*;
use proto::{convert, units};
use raft_store::{Store, Tables};
use tonic::{Request, Response, Status};

use super::{message, receiver};
use crate::error::{Error, status};
use crate::infra::caller;
use crate::rules::capabilities;

const DEFAULT_PERIOD: Duration = Duration::from_secs(60);
const PERIODS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

pub struct Notifications {
    store: Store,
}

impl Notifications {
    pub const MAX_MESSAGE_BYTES: usize = 256 << 10;

    pub const fn new(store: Store) -> Self {
        Self { store }
    }
}

#[compile_once::async_trait]
impl notifications_server::Notifications for Notifications {
    async fn add(&self, request: Request<AddRequest>) -> Result<Response<TargetSummary>, Status> {
        let actor = caller::actor(&request);
        let target = new_target(request.into_inner())?;

        let added = self.store.update(&actor, |tx| {
            capabilities::check(tx, target.kind.capability())?;
            tx.create(target.clone());
            Ok(TargetSummary::from(&target))
        });
        added.await.map(Response::new).map_err(status)
    }

    async fn list(&self, _: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let view = self.store.view();
        let mut targets =
            Vec::from_iter(view.notify_targets().iter().map(|target| TargetSummary::from(&**target)));
        targets.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(ListResponse { targets }))
    }

    async fn test(&self, request: Request<TargetRequest>) -> Result<Response<TargetSummary>, Status> {
        let target = find(&self.store.view(), &request.get_ref().name)?;
        let time = Some(self.store.wall_clock().now().into());
        let test = Notification { id: message::new_id(), time, is_test: true, ..Notification::default() };

        receiver::send(&target, &test).await.map_err(|error| Error::Precondition(error.abridged()))?;
        Ok(Response::new(TargetSummary::from(&*target)))
    }

    async fn remove(&self, request: Request<TargetRequest>) -> Result<Response<TargetSummary>, Status> {
        let actor = caller::actor(&request);
        let removed = self.store.update(&actor, |tx| {
            let target = find(tx, &request.get_ref().name)?;
            tx.remove(&target.id);
            Ok(TargetSummary::from(&*target))
        });
        removed.await.map(Response::new).map_err(status)
    }
}

fn find(view: &Tables, name: &str) -> Result<Arc<NotifyTarget>, Error> {
    check_name(name)?;
    view.notify_targets().by_name(name).cloned().ok_or_else(|| Error::not_found("notification target", name))
}

pub(super) fn new_target(request: AddRequest) -> Result<NotifyTarget, Error> {
    check_name(&request.name)?;
    let kind = request.kind.map(TargetKind::try_from).transpose().map_err(|error| refused("type", error))?;
    let kind = receiver::check(&request.url, kind).map_err(|error| refused("URL", error))?;

    Ok(NotifyTarget {
        id: NotifyTargetId::from_random(rand::random()),
        meta: Meta::default(),
        period: period(&request, kind)?,
        name: request.name,
        kind,
        url: Sensitive::new(request.url),
        delivery: Delivery::default(),
    })
}

/// The error leaves out the value, which is the URL if the user has mixed up the arguments.
fn check_name(name: &str) -> Result<(), Error> {
    NameRule::SERVICE.check(name).map_err(|reason| refused("name", reason))
}

fn period(request: &AddRequest, kind: TargetKind) -> Result<Duration, Error> {
    let (field, given) = match (kind, request.delay, request.interval) {
        (TargetKind::Heartbeat, None, interval) => ("interval", interval),
        (TargetKind::Heartbeat, Some(_), _) => {
            return Err(refused("delay", "a heartbeat has only an interval"));
        }
        (_, delay, None) => ("delay", delay),
        (_, _, Some(_)) => return Err(refused("interval", "only a target of the type heartbeat has one")),
    };

    let period = convert::duration(field, given)?.unwrap_or(DEFAULT_PERIOD);
    if !PERIODS.contains(&period) {
        return Err(Error::invalid(field, units::duration(period), "1s to 24h is needed"));
    }
    Ok(period)
}

fn refused(field: &str, reason: impl ToString) -> Error {
    Error::Refused { field: field.into(), reason: reason.to_string() }
}
