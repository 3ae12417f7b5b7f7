//! Copies through real tunnels, at whose end a node keeps the last archive that it has got.

use std::convert::Infallible;
use std::fs;
use std::sync::{Arc, Mutex};

use futures_util::stream::{self, BoxStream, StreamExt as _};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use proto::requests::node_requests_server::{NodeRequests, NodeRequestsServer};
use proto::requests::{Chunk, NodeRequest, TokenIds, WatchRequest};
use proto::tunnel::Tunnel;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tonic::{Request, Status, Streaming};

use super::*;
use crate::client::Client;

type Answers<T> = BoxStream<'static, Result<T, Status>>;

#[derive(Default)]
struct Manager {
    archive: Arc<Mutex<Bytes>>,
    connections: Mutex<JoinSet<()>>,
}

#[compile_once::async_trait]
impl NodeRequests for Manager {
    type WatchStream = Answers<NodeRequest>;
    type AcceptStream = Answers<Chunk>;
    type OpenStream = Answers<Chunk>;

    async fn find_revoked(&self, _: Request<TokenIds>) -> Result<tonic::Response<TokenIds>, Status> {
        Err(Status::permission_denied("only for nodes"))
    }

    async fn watch(&self, _: Request<WatchRequest>) -> Result<tonic::Response<Self::WatchStream>, Status> {
        Err(Status::permission_denied("only for nodes"))
    }

    async fn accept(
        &self,
        _: Request<Streaming<Chunk>>,
    ) -> Result<tonic::Response<Self::AcceptStream>, Status> {
        Err(Status::permission_denied("only for nodes"))
    }

    /// The tunnels to the node `breaks` end after a few chunks.
    async fn open(
        &self,
        request: Request<Streaming<Chunk>>,
    ) -> Result<tonic::Response<Self::OpenStream>, Status> {
        let (mut incoming, mut outgoing) = (request.into_inner(), None);
        let chunks = match incoming.message().await?.unwrap().target.as_str() {
            "works" => usize::MAX,
            "breaks" => 4,
            _ => return Err(Status::unavailable("the node has no session")),
        };
        let tunnel = Tunnel::open("", |chunks| {
            outgoing = Some(chunks);
            std::future::ready(Ok(tonic::Response::new(incoming)))
        });
        let (tunnel, archive) = (TokioIo::new(tunnel.await?), self.archive.clone());
        let node = service_fn(move |request| answer(archive.clone(), request));
        let served = http1::Builder::new().serve_connection(tunnel, node);
        self.connections.lock().unwrap().spawn(async { drop(served.await) });
        Ok(tonic::Response::new(outgoing.unwrap().take(chunks).map(Ok).boxed()))
    }
}

async fn answer(
    archive: Arc<Mutex<Bytes>>,
    request: http::Request<Incoming>,
) -> Result<http::Response<Full<Bytes>>, Infallible> {
    let stat = STANDARD.encode(serde_json::json!({ "mode": DIRECTORY_BIT }).to_string());
    let (response, is_upload) =
        (http::Response::builder().header(STAT_HEADER, stat), request.method() == "PUT");
    let body = request.into_body().collect().await.unwrap().to_bytes();
    if is_upload {
        *archive.lock().unwrap() = body;
        return Ok(response.body(Full::default()).unwrap());
    }
    Ok(response.body(Full::new(archive.lock().unwrap().clone())).unwrap())
}

#[tokio::test]
async fn a_directory_goes_to_a_node_and_back_unless_the_tunnel_breaks() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let listener = UnixListener::bind(path("socket")).unwrap();
    let connections =
        stream::poll_fn(move |context| listener.poll_accept(context).map_ok(|(it, _)| it).map(Some));
    let server = tonic::transport::Server::builder().add_service(NodeRequestsServer::new(Manager::default()));
    let mut tasks = JoinSet::new();
    tasks.spawn(server.serve_with_incoming(connections));
    let client =
        Client::connect_to(crate::client::host::Host::Socket(path("socket").into()), None).await.unwrap();
    let copy = async |node: &str, source: &str, destination: &str| {
        let options = CopyOptions { archive: false, follow_link: false, quiet: false };
        let (api, transfer) = (client.engine_of(&node.into()), Transfer::parse("task", source, destination)?);
        Box::pin(options.copy(&api, "t1", &transfer)).await
    };
    let content = Vec::from_iter((0..3_000_000_u32).map(|position| (position % 251) as u8));
    fs::create_dir(path("site")).unwrap();
    fs::write(path("site/large"), &content).unwrap();

    copy("works", &path("site"), "web:/srv").await.unwrap();
    copy("works", "web:/srv/site", &path("back")).await.unwrap();
    assert!(fs::read(path("back/large")).unwrap() == content);

    let broken = copy("breaks", "web:/srv/site", &path("part")).await.unwrap_err().to_string();
    assert!(broken.starts_with("the connection through the managers broke"), "{broken}");
    assert_eq!(
        copy("gone", &path("site"), "web:/srv").await.unwrap_err().to_string(),
        "the node has no session"
    );
    fs::write(path("site/site"), "").unwrap();
    let in_the_way = copy("works", "web:/srv/site", &path("site")).await.unwrap_err();
    assert!(format!("{in_the_way:#}").contains("exists and is not a directory"), "{in_the_way:#}");
}
