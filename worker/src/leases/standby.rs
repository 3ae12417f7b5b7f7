//! Renews the lease of a volume whose standby is on this node, and waits it out once it is revoked.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::time::{Duration, Instant};

use lease::promotion::Wait;
use lease::{Answer, Cause, Grantor, Request, Verdict};
use parking_lot::Mutex;
use proto::lease::{RenewRequest, RenewResponse, ReportExpiryRequest};
use tokio::time::{sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::record::Record;
use super::{DISARM_TIMEOUT, Leases, frames};
use crate::peers::PeerStream;

const REPORT_PAUSE: Duration = Duration::from_millis(500);

/// Runs until `end`, or until the daemon stops. Returns the grantor's last state.
pub async fn run(leases: &Leases, record: &Record, end: &CancellationToken) -> Grantor {
    let standby = Standby { leases, record, saved: Mutex::new(record.standby) };
    tokio::select! {
        () = end.cancelled() => {}
        () = standby.serve() => {}
        () = standby.until_stop_is_overdue() => {}
        never = standby.report_expiry() => match never {},
    }
    standby.grantor()
}

struct Standby<'a> {
    leases: &'a Leases,
    record: &'a Record,
    saved: Mutex<Grantor>,
}

impl Standby<'_> {
    fn grantor(&self) -> Grantor {
        *self.saved.lock()
    }

    /// The holder sends a request at least this often.
    fn max_silence(&self) -> Duration {
        let timing = self.record.lease.timing;
        timing.timeout() + timing.interval()
    }

    /// Returns when the daemon stops and the holder has got a waiver.
    async fn serve(&self) {
        loop {
            let stream = self.leases.peers.connect_directly(&self.record.grant).await;
            match self.serve_stream(stream).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "lost the stream from the holder of a lease"),
            }
        }
    }

    async fn serve_stream(&self, mut stream: PeerStream) -> io::Result<()> {
        loop {
            let request = self.next_request(&mut stream).await?;

            // The managers may lose their quorum with this node, and then nobody would renew the lease.
            let is_stopping = self.leases.stopping.is_cancelled();
            let answer =
                self.answer(if is_stopping { Request::Disarm(Cause::DaemonStopped) } else { request }).await;

            frames::send(&mut stream, RenewResponse::from(answer)).await?;
            if is_stopping && answer.verdict == Verdict::Waived {
                // The holder reuses a stream only if the answer has reached it in time.
                return self.next_request(&mut stream).await.map(drop);
            }
        }
    }

    async fn next_request(&self, stream: &mut PeerStream) -> io::Result<Request> {
        let request: RenewRequest = timeout(self.max_silence(), frames::receive(stream)).await??;
        Request::try_from(request).map_err(io::Error::other)
    }

    async fn answer(&self, request: Request) -> Answer {
        let before = self.grantor();
        let answer = before.answer(request);
        if answer.grantor == before {
            return answer;
        }

        let changed = Record { standby: answer.grantor, ..self.record.clone() };
        if let Err(error) = changed.save(&self.leases.database).await {
            tracing::warn!(%error, "cannot save a lease, so it is only renewed");
            return before.answer(Request::Renew);
        }
        *self.saved.lock() = answer.grantor;
        answer
    }

    async fn until_stop_is_overdue(&self) {
        self.leases.stopping.cancelled().await;
        let grantor = self.grantor();
        if grantor.is_armed() && !grantor.is_revoked {
            sleep(DISARM_TIMEOUT).await;
        }
    }

    async fn report_expiry(&self) -> Infallible {
        if self.grantor().is_revoked {
            let wait = loop {
                match Wait::start(self.record.lease.timing, self.grantor(), Instant::now()) {
                    Some(wait) => break wait,
                    None => sleep(REPORT_PAUSE).await,
                }
            };
            sleep_until(wait.end().into()).await;

            while !self.send_report().await {
                sleep(REPORT_PAUSE).await;
            }
        }
        pending().await
    }

    async fn send_report(&self) -> bool {
        let Some(mut manager) = self.leases.manager() else { return false };
        let lease = &self.record.lease;
        let report = manager.report_expiry(ReportExpiryRequest { lease_id: lease.id.to_string() });
        matches!(timeout(lease.timing.timeout(), Box::pin(report)).await, Ok(Ok(_)))
    }
}
