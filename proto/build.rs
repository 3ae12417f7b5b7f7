//! Compiles the `.proto` files without needing `protoc`.

use std::collections::HashSet;
use std::error::Error;
use std::path::Path;

use prost_build::{Service, ServiceGenerator};
use protox::prost_reflect::{DescriptorPool, FieldDescriptor};

const FILES: &[&str] = &[
    "types.proto",
    "specs.proto",
    "objects.proto",
    "control.proto",
    "dispatcher.proto",
    "ca.proto",
    "logbroker.proto",
    "raft.proto",
    "swarm/health.proto",
    "swarm/network.proto",
    "swarm/diagnosis.proto",
    "swarm/requests.proto",
    "swarm/peer.proto",
    "swarm/image.proto",
    "swarm/volume.proto",
    "swarm/copy_types.proto",
    "swarm/copy.proto",
    "swarm/standby.proto",
    "swarm/stack.proto",
    "swarm/source.proto",
    "swarm/account.proto",
    "swarm/oidc.proto",
    "swarm/route.proto",
    "swarm/underlay.proto",
    "swarm/lease.proto",
    "swarm/stats.proto",
    "swarm/notify.proto",
    "swarm/upgrade.proto",
    "swarm/operation.proto",
    "swarm/backup.proto",
    "swarm/recovery.proto",
    "swarm/store.proto",
    "swarm/raft.proto",
    "swarm/node.proto",
];

/// The expressions with which tonic's code makes and serves a unary call, and their replacements.
const UNARY_CALLS: [(&str, &str); 2] = [
    (
        "self.inner.unary(req, path, codec).await",
        "crate::grpc::decode_response(self.inner.unary(crate::grpc::encode_request(req), path, codec).await)",
    ),
    ("grpc.unary(method, req)", "grpc.unary(crate::grpc::Method::new(method), req)"),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).include_source_info(true).open_files(FILES)?;
    // For the test that keeps numbers and names as they are.
    let out = std::env::var("OUT_DIR")?;
    std::fs::write(Path::new(&out).join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    let tonic = tonic_prost_build::configure().codec_path("crate::grpc::Codec").service_generator();
    prost_build::Config::new()
        .service_generator(Box::new(Services { tonic, payloads: HashSet::new() }))
        .btree_map(["."])
        // These have a kilobyte and more, which each move of a task or service would copy.
        .boxed(".docker.swarmkit.v1.TaskSpec.runtime.container")
        .boxed(".docker.swarmkit.v1.Service.previous_spec")
        // Bytes that a manager passes on without reading them are not copied.
        .bytes([
            ".swarm.store.v1.Entry",
            ".swarm.raft.v1",
            ".swarm.requests.v1",
            ".swarm.upgrade.v1",
            ".swarm.network.v1.NetworkUpdate",
        ])
        .skip_debug(with_secrets(&compiler.descriptor_pool()))
        .include_file("protocols.rs")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}

/// Generates tonic's clients and servers, and connects them to `src/grpc.rs`.
struct Services {
    tonic: Box<dyn ServiceGenerator>,
    /// The messages that already implement `Payload`.
    payloads: HashSet<String>,
}

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, out: &mut String) {
        for method in &service.methods {
            for (name, rust_type) in [
                (&method.input_proto_type, &method.input_type),
                (&method.output_proto_type, &method.output_type),
            ] {
                if self.payloads.insert(name.clone()) {
                    out.push_str(&format!("crate::payload::payload!({rust_type});\n"));
                }
            }
        }
        let unary = service
            .methods
            .iter()
            .filter(|method| !method.client_streaming && !method.server_streaming)
            .count();
        let mut code = String::new();
        self.tonic.generate(service, &mut code);
        for (call, replacement) in UNARY_CALLS {
            assert_eq!(code.matches(call).count(), unary, "tonic's code has changed: update UNARY_CALLS");
            code = code.replace(call, replacement);
        }
        out.push_str(&code.replace("#[async_trait]", "#[compile_once::async_trait]"));
    }
}

/// Messages with a field that must not be shown. Their `Debug` is in `src/redacted.rs`; one that is missing
/// there does not compile.
fn with_secrets(pool: &DescriptorPool) -> Vec<String> {
    let messages = pool.all_messages().filter(|message| message.fields().any(|field| is_secret(&field)));
    messages.map(|message| format!(".{}", message.full_name())).collect()
}

fn is_secret(field: &FieldDescriptor) -> bool {
    let mark = field.options().get_field_by_name("debug_redact").and_then(|mark| mark.as_bool());
    mark.unwrap_or(false)
}
