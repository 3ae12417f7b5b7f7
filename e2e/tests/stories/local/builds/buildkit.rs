//! Builds with the real BuildKit and buildx. Debian 12 has neither, so only `make buildkit` runs these stories.

use std::fs;

use e2e::engine_api::clients;
use e2e::{Background, Host, Lab, TIMEOUT, registry, wait};

use super::{a_real_dockerfile_is_built, context};

/// Starts `buildkitd`, and a `swarmd` that uses it. Returns BuildKit's address too.
fn start(host: &Host) -> (Background, String) {
    let (folder, cgroup, registry) = (host.folder().display(), host.cgroup(), registry::ADDRESS);
    let (address, file) = (format!("unix://{folder}/buildkitd.sock"), format!("{folder}/buildkitd.toml"));
    let config = format!(
        "root = '{folder}/buildkit'
         grpc.address = ['{address}']
         otel.socketPath = '{folder}/otel.sock'
         worker.containerd.enabled = false
         worker.oci = {{ networkMode = 'host', defaultCgroupParent = '/{cgroup}' }}
         registry.'{registry}'.http = true"
    );
    fs::write(&file, config).unwrap();
    let daemon = host.start_program("buildkitd", &["--config", &file]);
    host.launch_with_env(&[("BUILDKIT_HOST", &address)]);
    host.wait_ready();
    wait("BuildKit to answer", TIMEOUT, || {
        let workers = host.sh(&format!("buildctl --addr {address} debug workers"));
        if workers.succeeded() { Ok(()) } else { Err(workers) }
    });
    (daemon, address)
}

#[test]
#[ignore = "needs BuildKit: make buildkit"]
fn buildkit_builds_for_dockers_client_and_for_a_deploy() {
    let lab = Lab::new("builds with BuildKit", 1);
    let host = lab.host(1);
    let _buildkitd = start(host);

    a_real_dockerfile_is_built(&lab, &clients().pop().unwrap(), "CACHED", "exit code: 3");

    let project = context(&lab, "shop", "FROM app\nRUN <<END\necho deployed >/result\nEND\nCMD sleep 1d");
    fs::write(project.join("compose.yaml"), "services: {web: {build: ., healthcheck: {disable: true}}}")
        .unwrap();
    host.sh(&format!("swarmctl swarm init --advertise-addr {}; cd shop; swarmctl stack deploy", host.addr()))
        .ok();
    assert_eq!(host.sh("swarmctl task exec shop_web.1 cat /result").ok(), "deployed");
}

#[test]
#[ignore = "needs BuildKit and buildx: make buildkit"]
fn buildx_builds_in_its_own_container_or_with_the_machines_buildkit() {
    let lab = Lab::new("builds with buildx", 1);
    let host = lab.host(1);
    let (_buildkitd, address) = start(host);
    context(
        &lab,
        "app",
        &format!("FROM {}\nRUN --mount=type=secret,id=WORD cp /run/secrets/WORD /", lab.web_image()),
    );
    host.sh(&format!(
        "mkdir -p $DOCKER_CONFIG/cli-plugins; ln -s $(command -v docker-buildx) $DOCKER_CONFIG/cli-plugins/
         echo \"registry.'{}'.http = true\" >contained.toml
         docker buildx create --name contained --buildkitd-config contained.toml --driver-opt image={}:1
         docker buildx create --name machine --driver remote {address}",
        registry::ADDRESS,
        lab.buildkit_image(),
    ))
    .ok();
    // The default builder differs from `contained` in its image, which is at Docker Hub.
    host.sh("docker buildx inspect default").prints("docker-container");

    for builder in ["contained", "machine"] {
        let build =
            format!("WORD={builder} docker buildx build --builder {builder} --secret id=WORD -t app app");
        host.sh(&format!("{build} 2>&1")).prints("use --load");
        assert_eq!(
            host.sh(&format!("{build} --load; docker run --rm --network none app cat /WORD")).ok(),
            builder
        );
    }

    assert_eq!(host.sh("docker buildx rm contained; docker ps -aq; docker volume ls -q").ok(), "");
}
