//! Serves `--metrics-addr`: metrics, health and Prometheus' service discovery. See `docs/internals/metrics.md`.

mod cached_page;
mod discovery;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use engine::Engine;
use futures_util::FutureExt as _;
use http::StatusCode;
use metrics::Scrape;
use proto::local::info_response::State;
use proto::model::NodeConditions;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::cached_page::CachedPage;
use crate::membership::Membership;
use crate::plain_http::{self, Page, text};
use crate::status::Status;

/// The other metrics matter most while containerd hangs.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn serve(listener: TcpListener, engine: Engine, membership: Membership, stop: CancellationToken) {
    let (metrics, build_metrics) = CachedPage::new(|| metrics_page(&engine, &membership));
    let (readiness, build_readiness) =
        CachedPage::new(|| ready(readiness_page(&membership, engine.for_tasks.conditions.current())));
    let (targets, build_targets) = CachedPage::new(|| ready(discovery::page(&membership)));
    let pages = move |path: &str| match path.trim_end_matches('/') {
        "/metrics" => metrics.get(),
        "/healthz" => ready(text(StatusCode::OK, "ok")).boxed(),
        "/readyz" => readiness.get(),
        "/targets" => targets.get(),
        _ => ready(text(StatusCode::NOT_FOUND, "expected /metrics, /healthz, /readyz or /targets")).boxed(),
    };
    tokio::select! {
        () = plain_http::serve(listener, Arc::new(pages), stop) => {}
        _ = async { tokio::join!(build_metrics, build_readiness, build_targets) } => {}
    }
}

async fn metrics_page(engine: &Engine, membership: &Membership) -> Page {
    let scrape = Scrape::default();
    let tasks = tokio::time::timeout(RUNTIME_TIMEOUT, engine.tasks.collect_metrics(&scrape)).await;
    let has_answered = matches!(tasks, Ok(Ok(())));
    scrape.gauge("swarm_runtime_up", "1 if containerd has answered.", []).add([], has_answered.into());
    engine.for_tasks.networks.collect_metrics(&scrape).await;
    engine.for_tasks.networks.proxy().collect_metrics(&scrape).await;
    engine.for_tasks.conditions.collect_metrics(&scrape);
    let conditions = engine.for_tasks.conditions.current();
    if let Some(problems) = membership.swarm_problems() {
        problems.collect_metrics(&scrape).await;
    }

    let membership = membership.clone();
    let encoded = tokio::task::spawn_blocking(move || {
        collect_node(&scrape, &membership, conditions);
        worker::collect_metrics(&scrape);
        if let Ok(store) = membership.store() {
            manager::collect_metrics(&scrape, &store);
        }
        scrape.encode()
    });
    match encoded.await {
        Ok(encoded) => plain_http::page(metrics::CONTENT_TYPE, encoded),
        Err(_) => {
            text(StatusCode::INTERNAL_SERVER_ERROR, "cannot collect the metrics: see the log of swarmd")
        }
    }
}

fn collect_node(scrape: &Scrape, membership: &Membership, conditions: NodeConditions) {
    let status = membership.status();
    scrape
        .gauge("swarm_build_info", "The version of swarmd.", ["version"])
        .add([env!("CARGO_PKG_VERSION")], 1.0);
    let is_ready = obstacle(&status, membership).is_none() && conditions.blocking().is_none();
    scrape.gauge("swarm_node_ready", "1 if /readyz succeeds.", []).add([], is_ready.into());
    let repairs = scrape.counter(
        "swarm_network_repairs_total",
        "Changes by other programs that swarmd has undone.",
        [],
    );
    repairs.add([], status.network_mended as f64);
    let expiry = scrape.gauge(
        "swarm_certificate_expiry_time_seconds",
        "When the node's or the root certificate expires.",
        ["certificate"],
    );
    for (certificate, end) in [("node", status.certificate_expiry), ("root", status.root_expiry)] {
        end.into_iter().for_each(|end| expiry.add([certificate], metrics::timestamp(end)));
    }
}

fn readiness_page(membership: &Membership, conditions: NodeConditions) -> Page {
    let causes =
        Vec::from_iter(conditions.to_show().map(|it| format!("this node {}", it.cause()))).join("; ");
    let blocked = conditions.blocking().map(|_| causes.as_str());

    match blocked.or_else(|| obstacle(&membership.status(), membership)) {
        None if conditions.is_empty() => text(StatusCode::OK, "ready"),
        None => text(StatusCode::OK, &format!("ready, but {causes}")),
        Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, &format!("{reason}: see \"swarmctl info\"")),
    }
}

/// The reason why the node is not ready. It has no details, since anybody may read it.
fn obstacle(status: &Status, membership: &Membership) -> Option<&'static str> {
    if status.state != State::Active {
        Some("this node is not active in a swarm")
    } else if membership.store().is_ok_and(|store| store.leadership().borrow().leader.is_none()) {
        Some("this manager has no leader")
    } else if !status.has_session {
        Some("this node has no session with a manager")
    } else {
        (!status.error.is_empty()).then_some("this node's manager has a problem")
    }
}
