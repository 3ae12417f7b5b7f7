//! The properties of the readers of container settings.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use docker_json::answer::to_value;
use docker_json::read::Object;
use engine::container::{Container, Spec, State};
use engine::runtime::Config;
use fuzz_target::{Target, texts};
use serde_json::Value;

use super::mounts::Mounts;
use super::{create, inspect};

pub const JSON: Target = Target { name: "container-json", seeds: || texts(&[CONTAINER]), check: round_trip };
pub const BINDS: Target =
    Target { name: "binds", seeds: || texts(&["/a", "db:/b:ro,nocopy", "/a//b/:/c:rslave,Z"]), check: bind };

const CONTAINER: &str = r#"{
"Hostname":"h","Domainname":"d","User":"u","Tty":true,"OpenStdin":true,"Env":["A=1","B"],"Cmd":"c","Entrypoint":["e"],
"ExposedPorts":{"80":{},"53/UDP":{}},"Volumes":{"/v":{}},"WorkingDir":"/","Labels":{"a":""},"StopSignal":"INT","StopTimeout":-1,
"Healthcheck":{"Test":["CMD","t"],"Interval":1000000,"Retries":2},
"HostConfig":{"Memory":9000000,"MemorySwap":-1,"NanoCpus":5,"PidsLimit":-1,"CpusetCpus":"0","PidMode":"host","ShmSize":1,
 "RestartPolicy":{"Name":"on-failure","MaximumRetryCount":3},"ExtraHosts":["a:::1","b=host-gateway"],"DnsSearch":["s"],
 "Ulimits":[{"Name":"nofile","Soft":1,"Hard":2}],"Devices":[{"PathOnHost":"/dev/fuse"}],"MemorySwappiness":0,
 "DeviceCgroupRules":["c 1:* rw"],"DeviceRequests":[{"Count":2,"Capabilities":[["gpu"]]}],"IpcMode":"container:a",
 "BlkioWeight":10,"BlkioDeviceReadBps":[{"Path":"/dev/sda","Rate":1}],"CgroupnsMode":"host","Annotations":{"a":""},
 "LogConfig":{"Type":"json-file","Config":{"max-size":"1k"}},"SecurityOpt":["no-new-privileges","seccomp=unconfined"]}}"#;

/// The settings are the same after they were inspected and sent again.
fn round_trip(input: &[u8]) -> Option<()> {
    let shown = inspected(&serde_json::from_slice(input).ok()?)?;
    assert_eq!(inspected(&shown), Some(shown));
    Some(())
}

fn inspected(request: &Value) -> Option<Value> {
    let mut spec = Spec::default();
    create::read_settings(&Object::new(request).ok()?, &Value::Null, &mut spec).ok()?;
    let (id, name) = Default::default();
    let container =
        Container { id, name, created: UNIX_EPOCH, spec: Arc::new(spec), state: State::default() };
    let mut shown = to_value(inspect::config(&container));
    shown["HostConfig"] = to_value(inspect::host_config(&container.spec));
    Some(shown)
}

/// A text is one mount, whose target is absolute.
fn bind(input: &[u8]) -> Option<()> {
    let mut mounts = Mounts::new(Config::new("/data", "/exec", "logger"), String::new());
    mounts.add_bind(str::from_utf8(input).ok()?).ok()?;
    assert_eq!(mounts.volumes.len() + mounts.others.len(), 1);
    assert!(mounts.targets().iter().all(|target| target.is_absolute()));
    Some(())
}
