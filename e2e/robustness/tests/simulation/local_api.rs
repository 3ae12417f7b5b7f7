//! Stands in for the parts of the daemon that need containerd: three calls of the node's own API, and Docker's API for volumes.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use axum::extract::Request;
use axum::routing::{MethodRouter, post};
use engine::runtime::fake::Fake;
use engine::volume::{Error, Volume};
use http::{Method, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use proto::local::{InfoResponse, InspectSnapshotResponse, ResolveImageResponse, info_response};
use proto::model::NodeId;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio_util::task::TaskTracker;
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic_prost::ProstCodec;

pub fn with_node_api(routes: Routes, cluster: &str, node: &NodeId) -> Routes {
    let info = InfoResponse {
        state: info_response::State::Active.into(),
        node_id: node.to_string(),
        cluster_id: cluster.into(),
        control_available: true,
        ..InfoResponse::default()
    };
    let image = ResolveImageResponse { digest: format!("sha256:{:064}", 1), platforms: Vec::new() };
    let snapshot = InspectSnapshotResponse { cluster_id: cluster.into(), ..Default::default() };

    let router = routes.into_axum_router().route("/swarm.node.v1.Node/Info", always(info));
    let router = router.route("/swarm.node.v1.Node/InspectSnapshot", always(snapshot));
    router.route("/swarm.node.v1.Node/ResolveImage", always(image)).into()
}

fn always<M: prost::Message + Clone + 'static>(answer: M) -> MethodRouter {
    post(async move |request: Request| {
        let handler =
            tower::service_fn(move |_: tonic::Request<()>| ready(Ok(tonic::Response::new(answer.clone()))));
        Grpc::new(ProstCodec::<M, ()>::default()).unary(handler, request).await
    })
}

pub async fn serve_volumes(listener: UnixListener, runtime: Arc<Fake>, tasks: TaskTracker) {
    while let Ok((stream, _)) = listener.accept().await {
        let runtime = runtime.clone();
        let service = service_fn(move |request| respond(runtime.clone(), request));
        tasks.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(
    runtime: Arc<Fake>,
    request: http::Request<Incoming>,
) -> Result<Response<String>, Infallible> {
    let volumes = runtime.volumes();
    let (_, name) =
        request.uri().path().split_once("/volumes").expect("the operator asks only about volumes");
    let name = name.trim_start_matches('/');
    let is_discarded = ["discard=true", "discard=1"].iter().any(|it| request.uri().to_string().contains(it));

    let result = match *request.method() {
        Method::GET if name.is_empty() => volumes.list().await.map(|(all, warnings)| {
            json!({ "Volumes": Value::from_iter(all.iter().map(describe)), "Warnings": warnings })
        }),
        Method::GET => volumes.inspect(name).await.map(|volume| describe(&volume)),
        Method::DELETE if is_discarded => volumes.discard(name).await.map(|()| Value::Null),
        Method::DELETE => volumes.remove(name).await.map(|()| Value::Null),
        _ => panic!("the simulation lacks {} {}", request.method(), request.uri()),
    };

    let (status, body) = match result {
        Ok(body) => (StatusCode::OK, body),
        Err(error @ Error::NotFound { .. }) => {
            (StatusCode::NOT_FOUND, json!({ "message": error.to_string() }))
        }
        Err(error) => (StatusCode::CONFLICT, json!({ "message": proto::with_causes(&error) })),
    };
    Ok(Response::builder().status(status).body(body.to_string()).unwrap())
}

fn describe(volume: &Volume) -> Value {
    json!({
        "Name": volume.name,
        "Driver": volume.driver,
        "Mountpoint": volume.mountpoint,
        "CreatedAt": humantime::format_rfc3339_seconds(volume.created).to_string(),
        "Labels": volume.labels,
        "Options": volume.options,
        "Scope": "local",
    })
}
