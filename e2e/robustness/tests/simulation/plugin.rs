//! A volume plugin that keeps each volume in a directory.

use std::convert::Infallible;
use std::fs;
use std::os::unix::net;
use std::path::{Path, PathBuf};

use axum::body::{Body, to_bytes};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use robustness::disks;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::task::JoinSet;

#[derive(Clone)]
pub struct Plugin {
    /// `local` or `global`
    pub scope: &'static str,
    pub volumes: PathBuf,
}

impl Plugin {
    /// The socket exists when this returns. The result answers the calls.
    pub fn listen(self, socket: &Path) -> impl Future<Output = ()> + use<> {
        // The daemon does this when it opens its store of images.
        let _ = rustls::crypto::ring::default_provider().install_default();
        fs::create_dir_all(&self.volumes).unwrap();
        fs::create_dir_all(socket.parent().unwrap()).unwrap();
        let listener = net::UnixListener::bind(socket).unwrap();
        listener.set_nonblocking(true).unwrap();

        async move {
            let listener = UnixListener::from_std(listener).unwrap();
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let plugin = self.clone();
                let service = service_fn(move |request| plugin.clone().respond(request));
                connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        }
    }

    async fn respond(self, request: Request<Incoming>) -> Result<Response<String>, Infallible> {
        let call = request.uri().path().rsplit('.').next().unwrap().to_owned();
        let body = to_bytes(Body::new(request.into_body()), usize::MAX).await.unwrap_or_default();
        let arguments: Value = serde_json::from_slice(&body).unwrap_or_default();
        Ok(Response::new(self.answer(&call, arguments["Name"].as_str().unwrap_or_default()).to_string()))
    }

    fn answer(&self, call: &str, name: &str) -> Value {
        let path = self.volumes.join(name);
        let describe =
            |path: PathBuf| json!({ "Name": path.file_name().unwrap().to_str(), "Mountpoint": path });
        match call {
            "Activate" => json!({ "Implements": ["VolumeDriver"] }),
            "Capabilities" => json!({ "Capabilities": { "Scope": self.scope } }),
            "List" => json!({ "Volumes": Value::from_iter(disks::entries(&self.volumes).map(describe)) }),
            "Create" => json!({ "Err": fs::create_dir(path).err().map(|error| error.to_string()) }),
            _ if !path.exists() => json!({ "Err": "no such volume" }),
            "Get" => json!({ "Volume": describe(path) }),
            "Mount" | "Path" => json!({ "Mountpoint": path }),
            "Remove" => json!({ "Err": fs::remove_dir_all(path).err().map(|error| error.to_string()) }),
            _ => json!({}),
        }
    }
}
