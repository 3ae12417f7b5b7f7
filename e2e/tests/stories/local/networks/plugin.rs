//! A plugin of libnetwork's remote protocol that is both a network driver and an IPAM driver. It connects containers by veth pairs.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::thread;

use e2e::Host;
use parking_lot::Mutex;
use serde_json::{Value, json};

pub struct Plugin<'a> {
    host: &'a Host,
    /// The plugin `weave` has the scope global, and names no gateway.
    is_global: bool,
    calls: Mutex<Vec<(String, Value)>>,
}

/// Ends the server when it is dropped, also by a panic.
struct Stop<'a>(&'a Path);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        let _ = UnixStream::connect(self.0).and_then(|mut stream| stream.write_all(b"STOP\r\n"));
    }
}

impl<'a> Plugin<'a> {
    /// Listens on `socket` while `story` runs.
    pub fn serve(host: &'a Host, socket: &Path, story: impl FnOnce(&Self)) {
        let plugin = Self { host, is_global: socket.ends_with("weave.sock"), calls: Mutex::default() };
        let listener = UnixListener::bind(socket).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| while plugin.handle(&listener.accept().unwrap().0).unwrap() {});
            let _stop = Stop(socket);
            story(&plugin);
        });
    }

    /// The names of the calls since the last time that change something.
    pub fn take_changes(&self) -> String {
        let calls = std::mem::take(&mut *self.calls.lock());
        let names = calls.iter().map(|(name, _)| name.as_str());
        Vec::from_iter(names.filter(|name| *name != "Activate" && !name.starts_with("Get"))).join(" ")
    }

    pub fn request_of(&self, call: &str) -> Value {
        self.calls.lock().iter().find(|(name, _)| name == call).unwrap().1.clone()
    }

    /// Returns false if the server is to stop.
    fn handle(&self, mut stream: &UnixStream) -> io::Result<bool> {
        let mut reader = BufReader::new(stream);
        let mut lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let Some(call) = lines.next().and_then(|line| Some(line.split([' ', '.']).nth(2)?.to_owned())) else {
            return Ok(false);
        };
        let length =
            lines.filter_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.last().unwrap_or(0)];
        reader.read_exact(&mut body)?;
        let request: Value = serde_json::from_slice(&body)?;
        let answer = self.answer(&call, &request).to_string();
        self.calls.lock().push((call, request));
        write!(
            stream,
            "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{answer}",
            answer.len()
        )?;
        Ok(true)
    }

    fn answer(&self, call: &str, request: &Value) -> Value {
        match call {
            "Activate" => json!({ "Implements": ["NetworkDriver", "IpamDriver"] }),
            "GetCapabilities" => json!({ "Scope": if self.is_global { "global" } else { "local" } }),
            "AllocateNetwork" if request["Options"]["adds"].is_string() => {
                json!({ "Options": { "vlan": "7" } })
            }
            "GetDefaultAddressSpaces" => json!({ "LocalDefaultAddressSpace": "here" }),
            "RequestPool" => json!({ "PoolID": "pool", "Pool": "10.55.0.0/24" }),
            "RequestAddress" if request["Options"]["RequestAddressType"].is_string() => {
                json!({ "Address": "10.55.0.1/24" })
            }
            "RequestAddress" => json!({ "Address": "10.55.0.77/24" }),
            "CreateEndpoint" if request["Options"]["fail"].is_string() => json!({ "Err": "no room" }),
            "CreateEndpoint" => {
                let (subnet, _) = request["Interface"]["Address"].as_str().unwrap().rsplit_once('.').unwrap();
                let script = format!(
                    "ip link add outer type veth peer name inner
                     ip address add {subnet}.1/24 dev outer
                     ip link set outer up"
                );
                self.host.sh(&script).ok();
                json!({ "Interface": { "MacAddress": "02:00:00:00:55:77" } })
            }
            "Join" if self.is_global || request["Options"]["gateway"].is_string() => json!({
                "InterfaceName": { "SrcName": "inner" },
                "DisableGatewayService": request["Options"]["gateway"] == "forbidden",
            }),
            "Join" => json!({
                "InterfaceName": { "SrcName": "inner", "DstPrefix": "eth" },
                "Gateway": "10.55.0.1",
                "StaticRoutes": [{ "Destination": "10.56.0.0/24", "RouteType": 0, "NextHop": "10.55.0.1" }],
            }),
            "DeleteEndpoint" => {
                self.host.sh("ip link delete inner").ok();
                json!({})
            }
            _ => json!({}),
        }
    }
}
