//! Renews a lease that this node holds, and passes each result to the fences of its tasks.

use std::io;
use std::sync::LazyLock;
use std::time::Instant;

use lease::{Answer, Both, Fence, Holder, Request};
use metrics::Counter;
use proto::lease::{RenewRequest, RenewResponse};
use tokio::time::{sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::record::Record;
use super::{DISARM_TIMEOUT, Leases, frames};
use crate::peers::PeerStream;

static REQUESTS: LazyLock<Counter<2>> = LazyLock::new(|| {
    Counter::global(
        "swarm_lease_requests_total",
        "This node's requests to renew a lease.",
        ["grantor", "result"],
    )
});

/// Runs until `end`, or until the daemon stops. A write to the kernel is never abandoned.
pub async fn run(leases: &Leases, record: &Record, end: &CancellationToken) {
    let timing = record.lease.timing;
    let holder = Holder::new(timing, Instant::now());
    let mut renewals = Renewals { leases, record, holder, stream: None, traffic: None };

    let mut due = Instant::now();
    loop {
        let round = async {
            tokio::select! {
                () = leases.gate.arrivals.notified() => {}
                () = sleep_until(due.into()) => {}
            }
            leases.gate.adopted.cancelled().await;
            due = Instant::now() + timing.interval();
            renewals.ask().await
        };
        let answers = tokio::select! {
            () = end.cancelled() => return,
            () = leases.stopping.cancelled() => break,
            answers = round => answers,
        };
        renewals.apply(answers).await;
    }

    if leases.gate.adopted.is_cancelled() && !leases.ending_tasks.is_cancelled() {
        renewals.disarm().await;
    }
}

struct Renewals<'a> {
    leases: &'a Leases,
    record: &'a Record,
    holder: Holder,
    stream: Option<PeerStream>,
    traffic: Option<Traffic>,
}

/// The effect of the last round, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Traffic {
    Unfenced,
    Leased,
    CutOff,
    Unknown { error: String },
}

impl Renewals<'_> {
    async fn ask(&mut self) -> Both<Option<Answer>> {
        let Self { leases, record, .. } = *self;
        let requests = self.holder.ask(Instant::now());
        let limit = record.lease.timing.timeout();

        let managers = async {
            let request = RenewRequest::new(&record.lease.id, requests.managers);
            Some(leases.manager()?.renew(request).await.ok()?.into_inner())
        };
        let standby = async {
            match self.ask_standby(requests.standby).await {
                Ok(response) => Some(response),
                // The stream may have broken since the last round.
                Err(_) => self.ask_standby(requests.standby).await.ok(),
            }
        };

        let (managers, standby) =
            tokio::join!(timeout(limit, Box::pin(managers)), timeout(limit, Box::pin(standby)));
        Both {
            managers: read("managers", managers.ok().flatten()),
            standby: read("standby", standby.ok().flatten()),
        }
    }

    /// Keeps the stream only after a whole exchange, so that no answer is taken for a later request's.
    async fn ask_standby(&mut self, request: Request) -> io::Result<RenewResponse> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.leases.peers.connect_directly(&self.record.grant).await,
        };
        frames::send(&mut stream, RenewRequest::new(&self.record.lease.id, request)).await?;
        let response = frames::receive(&mut stream).await?;

        self.stream = Some(stream);
        Ok(response)
    }

    async fn apply(&mut self, answers: Both<Option<Answer>>) {
        let Some(fence) = self.holder.conclude(answers) else { return };
        failpoint::reached("lease: write the fence");
        let written = self.leases.gate.set_fence(&self.record.lease.volumes, fence).await;
        if written.is_ok() {
            self.holder.confirm();
        }

        self.log(match written {
            Err(error) => Traffic::Unknown { error: error.to_string() },
            Ok(()) if fence == Fence::Lifted => Traffic::Unfenced,
            Ok(()) if fence.is_open(Instant::now()) => Traffic::Leased,
            Ok(()) => Traffic::CutOff,
        });
    }

    async fn disarm(&mut self) {
        self.holder.stop();
        let mut due = Instant::now();
        let deadline = due + DISARM_TIMEOUT;

        while self.traffic != Some(Traffic::Unfenced) {
            if Instant::now() >= deadline {
                let volumes = &self.record.lease.volumes;
                tracing::warn!(?volumes, "cannot disarm the failover: start swarmd before the lease expires");
                return;
            }
            sleep_until(due.into()).await;
            due = Instant::now() + self.record.lease.timing.interval();

            let answers = self.ask().await;
            self.apply(answers).await;
        }
    }

    fn log(&mut self, traffic: Traffic) {
        if self.traffic.as_ref() == Some(&traffic) {
            return;
        }
        let volumes = &self.record.lease.volumes;
        match self.traffic.insert(traffic) {
            Traffic::Unfenced => {
                tracing::info!(?volumes, "the failover is disarmed, and the fence is lifted");
            }
            Traffic::Leased => tracing::info!(?volumes, "the tasks of these volumes run under a lease"),
            Traffic::CutOff => tracing::warn!(?volumes, "the lease has expired, so its tasks are cut off"),
            Traffic::Unknown { error } => tracing::error!(?volumes, %error, "cannot write a fence"),
        }
    }
}

fn read(grantor: &str, response: Option<RenewResponse>) -> Option<Answer> {
    let answer = response.and_then(|response| Answer::try_from(response).ok());
    REQUESTS.add([grantor, if answer.is_some() { "answered" } else { "unanswered" }], 1.0);
    answer
}
