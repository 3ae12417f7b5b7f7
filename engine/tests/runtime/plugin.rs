//! A volume plugin that keeps its volumes in a directory, and records the calls that change them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

use crate::node::Node;

pub const NAME: &str = "shelf";

pub struct Plugin {
    pub volumes: PathBuf,
    socket: PathBuf,
    calls: Arc<Mutex<Vec<String>>>,
    _server: JoinSet<()>,
}

impl Plugin {
    pub fn start(node: &Node) -> Self {
        let (volumes, sockets) = (node.place.root.join("shelf"), &node.config.plugin_dirs[0]);
        [&volumes, sockets].into_iter().for_each(|directory| fs::create_dir_all(directory).unwrap());
        let (socket, calls) = (sockets.join(format!("{NAME}.sock")), Arc::new(Mutex::new(Vec::new())));
        let (listener, root, recorded) =
            (UnixListener::bind(&socket).unwrap(), volumes.clone(), calls.clone());
        let server = JoinSet::from_iter([async move {
            loop {
                serve(listener.accept().await.unwrap().0, &root, &recorded).await;
            }
        }]);
        Self { volumes, socket, calls, _server: server }
    }

    /// The calls since the last time.
    pub fn calls(&self) -> Vec<String> {
        std::mem::take(&mut self.calls.lock())
    }
}

impl Drop for Plugin {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.socket);
    }
}

async fn serve(stream: UnixStream, root: &Path, calls: &Mutex<Vec<String>>) {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        assert!(stream.read_line(&mut head).await.unwrap() > 0);
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    stream.read_exact(&mut body).await.unwrap();
    let request: Value = serde_json::from_slice(&body).unwrap();
    let call = head.split(' ').nth(1).unwrap().rsplit('.').next().unwrap();
    if ["Create", "Remove", "Mount", "Unmount"].contains(&call) {
        let words = [&request["Name"], &request["ID"], &request["Opts"]["size"]].map(Value::as_str);
        calls.lock().push(Vec::from_iter([call].into_iter().chain(words.into_iter().flatten())).join(" "));
    }
    let body = answer(call, request["Name"].as_str().unwrap_or_default(), root).to_string();
    let response =
        format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).await.unwrap();
}

fn answer(call: &str, name: &str, root: &Path) -> Value {
    let path = root.join(name);
    match call {
        "Activate" => json!({"Implements": ["VolumeDriver"]}),
        "Capabilities" => json!({"Capabilities": {"Scope": "global"}}),
        "Create" => json!({"Err": fs::create_dir(path).err().map(|error| error.to_string())}),
        _ if !path.exists() => json!({"Err": "no such volume"}),
        "List" => {
            let names =
                fs::read_dir(root).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
            json!({"Volumes": Vec::from_iter(names.map(|name| json!({"Name": name})))})
        }
        "Get" => json!({"Volume": {"Name": name, "Status": {"rack": 4}}}),
        "Mount" if name == "broken" => json!({"Err": "the disk is attached elsewhere"}),
        "Mount" | "Path" => json!({"Mountpoint": path}),
        "Remove" => json!({"Err": fs::remove_dir_all(path).err().map(|error| error.to_string())}),
        _ => json!({}),
    }
}
