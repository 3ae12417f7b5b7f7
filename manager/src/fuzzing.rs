//! The properties of the parsers for the settings of services, and for batches of endpoints. See `docs/internals/testing.md`.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use endpoint_batch::{Decoder, Encoder};
use fuzz_target::{Target, texts};
use prost::Message;
use proto::frames;
use proto::model::{self, Device, ScaleTarget, Signal, template};
use proto::network::{Endpoint, EndpointBatch};
use proto::wire::{ContainerSpec, Mount};

use crate::api::access::request_size::count_values;
use crate::infra::audit::tunnel::summarize;
use crate::infra::nodes::requests::exec_request;
use crate::rules::placement::constraint::{self, KEYS};

pub const TARGETS: &[Target] = &[
    Target { name: "placeholders", seeds: || texts(PLACEHOLDERS), check: placeholders },
    Target { name: "constraints", seeds: constraint_seeds, check: constraint },
    Target { name: "signals", seeds: || texts(&["SIGTERM", "9", "RTMIN+3", "rtmax-1"]), check: signal },
    Target { name: "devices", seeds: || texts(DEVICES), check: device },
    crate::features::monitoring::notify::fuzzing::URLS,
    Target { name: "request-values", seeds: container_seeds, check: request_values },
    Target { name: "endpoint-batches", seeds: batch_seeds, check: batch },
    Target {
        name: "scale-targets",
        seeds: || texts(&["cpu=70%,memory=1.5g", "Connections = 9/s,memory=5%"]),
        check: scale_targets,
    },
    Target {
        name: "policy-rules",
        seeds: || texts(&["api:5432", "stack=shop:1-9/udp", "[fd00::/64]:443", "10.0.0.0/8"]),
        check: round_trip::<model::PolicyRule>,
    },
    Target { name: "routes", seeds: || texts(ROUTES), check: round_trip::<model::Route> },
    Target { name: "exec-requests", seeds: || texts(EXEC_REQUESTS), check: rewritten_exec },
    Target { name: "tunnel-requests", seeds: || texts(REQUESTS), check: tunnel_request },
    Target { name: "frames", seeds: frame_seeds, check: frame },
];

const DEVICES: &[&str] = &["/dev/fuse", "/dev/sda:/dev/xvda:rw", "/dev/dri:r", "nvidia.com/gpu=0:1"];

const ROUTES: &[&str] = &[
    "shop.example.com:80,sticky,timeout=90s",
    "https://*.a.lan:1/v1/,strip-prefix,tls=secret:a,trust=10.0.0.0/8",
];

const PLACEHOLDERS: &[&str] = &[
    "web-{{.Task.Slot}}.{{ .Node.Hostname }}",
    r#"{{index .Service.Labels "a"}}{{.Service.Labels.b}}"#,
    r#"{{"{{\"\\"}} {{`}}`}}"#,
];

/// Release 0.3 reads such a value as text, and a label separates several by spaces.
fn round_trip<T: FromStr + Display + Debug + PartialEq>(input: &[u8]) -> Option<()> {
    let value: T = str::from_utf8(input).ok()?.parse().ok()?;
    let text = value.to_string();
    assert!(!text.contains(char::is_whitespace), "{text:?}");
    assert_eq!(text.parse().ok(), Some(value));
    Some(())
}

fn frame_seeds() -> Vec<Vec<u8>> {
    vec![[&frames::KEEPALIVE[..], &frames::encode(&"message".to_owned())].concat()]
}

/// A message survives a round trip, and the reader leaves the bytes after it.
fn frame(mut input: &[u8]) -> Option<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().ok()?;
    let message: String = runtime.block_on(frames::read(&mut input, 512)).ok()??;

    let rewritten = [&frames::encode(&message)[..], input].concat();
    let mut rest = &rewritten[..];
    assert_eq!(runtime.block_on(frames::read::<String>(&mut rest, 512)).ok(), Some(Some(message)));
    assert_eq!(rest, input);
    Some(())
}

/// Every text can be written so that it stands for itself, and no placeholder changes what follows it.
fn placeholders(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?;
    let example = template::Example { service: &Default::default(), is_global: false };
    let expand = |text: &str| {
        let container = model::ContainerSpec { hostname: text.into(), ..Default::default() };
        let (container, errors) = example.expand_container(&container);
        errors.is_empty().then_some(container.hostname)
    };
    assert_eq!(expand(&text.replace("{{", r#"{{"{{"}}"#)).as_deref(), Some(text));
    let filled = expand(text)?;
    assert_eq!(expand(&format!("{text},{text}")), Some(format!("{filled},{filled}")));
    Some(())
}

const REQUESTS: &[&str] = &[
    "POST /v1.44/containers/a/exec HTTP/1.1\r\nHost: n\r\n\r\n{\"Cmd\":[\"ls\"]}",
    "PUT /containers/a/archive?path=%2F HTTP/1.1\r\n\r\n",
];

/// Targets are the same after they were printed.
fn scale_targets(input: &[u8]) -> Option<()> {
    let targets = ScaleTarget::parse_list(str::from_utf8(input).ok()?).ok()?;
    assert_eq!(ScaleTarget::parse_list(&ScaleTarget::format_list(&targets)), Ok(targets));
    Some(())
}

const EXEC_REQUESTS: &[&str] = &[
    "POST /containers/a/exec HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}",
    "POST /containers/b/exec?c=d HTTP/1.1\r\nUpgrade: tcp\r\n\r\n",
];

/// The node gets exactly one request, about the task that was checked.
fn rewritten_exec(input: &[u8]) -> Option<()> {
    let first = exec_request::parse(input).ok()??;
    let second = exec_request::parse(&first.rewritten).ok()?;
    assert_eq!(second, Some(exec_request::ExecRequest { length: first.rewritten.len(), ..first }));
    Some(())
}

/// Further bytes cannot keep a request out of the audit log.
fn tunnel_request(input: &[u8]) -> Option<()> {
    summarize(input)?;
    assert!(summarize(&[input, b"\0\r\n", input].concat()).is_some());
    Some(())
}

fn batch_seeds() -> Vec<Vec<u8>> {
    let batch = EndpointBatch {
        nodes: vec![Endpoint { node_id: "n".into(), vtep: "192.0.2.1".into(), ..Endpoint::default() }],
        templates: vec![Endpoint {
            service_name: "web".into(),
            addresses: vec!["0.0.0.0".into()],
            ..Endpoint::default()
        }],
        task_ids: vec![7; 16],
        task_nodes: vec![0],
        task_templates: vec![0],
        task_slots: vec![1],
        task_addresses: vec![10, 0, 0, 2],
        changes: vec![endpoint_batch::flags::READY],
        ..EndpointBatch::default()
    };
    vec![batch.encode_to_vec()]
}

/// Whatever a batch contains can be encoded again without loss.
fn batch(input: &[u8]) -> Option<()> {
    let changes = Decoder::default().decode(input.to_vec().into())?;
    assert_eq!(Decoder::default().decode(Encoder::default().encode(changes.clone())), Some(changes));
    Some(())
}

fn container_seeds() -> Vec<Vec<u8>> {
    let mounts = vec![Mount::default(), Mount { target: "/data".into(), readonly: true, ..Mount::default() }];
    vec![
        ContainerSpec { mounts, env: vec!["A=1".into()], tty: true, ..ContainerSpec::default() }
            .encode_to_vec(),
    ]
}

/// Decoding gives no more entries of lists than were counted.
fn request_values(input: &[u8]) -> Option<()> {
    let count = count_values(input);
    let container = ContainerSpec::decode(input).ok()?;
    assert!(container.mounts.len() + container.env.len() <= count);
    Some(())
}

fn constraint_seeds() -> Vec<Vec<u8>> {
    let of_key = |key| [format!("{key}==192.0.2.0/24"), format!("{key} != 2001:db8::1")];
    KEYS.split(", ").flat_map(of_key).map(String::into_bytes).collect()
}

/// A constraint is the same after it was printed, and with spaces around its parts.
fn constraint(input: &[u8]) -> Option<()> {
    let parsed = constraint::parse(str::from_utf8(input).ok()?).ok()?;
    let printed = parsed.to_string();
    // The name of a label may have an equals sign, a value may not.
    let (key, rest) = printed.split_at(printed.rfind('=').expect("there is an operator") - 1);
    let (operator, value) = rest.split_at(2);
    assert_eq!(constraint::parse(&format!(" {key} {operator}\t{value} ")), Ok(parsed));
    Some(())
}

/// A signal is the same by its name and by its number.
fn signal(input: &[u8]) -> Option<()> {
    let signal: Signal = str::from_utf8(input).ok()?.parse().ok()?;
    assert_eq!(signal.to_string().parse(), Ok(signal));
    assert_eq!(signal.number().to_string().parse(), Ok(signal));
    Some(())
}

/// A device names no path above its directory, and its first part alone is a device too.
fn device(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?;
    text.parse::<Device>().ok()?;
    assert!(!text.contains('\0') && !text.contains("/../"));
    assert!(text.split(':').next()?.parse::<Device>().is_ok());
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }

    proptest! {
        #[test]
        fn a_node_meets_either_a_constraint_or_its_opposite(
            label in "[a-zA-Z./]{1,9}", actual in "[aAb]{1,2}", wanted in "[aAb]{1,2}",
        ) {
            let is_equal = actual.eq_ignore_ascii_case(&wanted);
            let mut node = crate::fixtures::node(1);
            node.spec.annotations.labels.insert(label.clone(), actual);
            for (operator, is_met) in [("==", is_equal), ("!=", !is_equal)] {
                let parsed = constraint::parse(&format!("node.labels.{label}{operator}{wanted}")).unwrap();
                prop_assert_eq!(parsed.is_met_by(&node), is_met);
            }
        }
    }
}
