//! Pulls images from registries, and imports them from archives.

use std::io::{Cursor, Write};

use engine::image::{PullPhase, PullProgress, RegistryAuth};
use engine::runtime::Runtime;
use engine::{Error, Verdict};
use flate2::write::GzEncoder;
use proto::with_causes;
use serde_json::json;
use tokio::sync::watch;

use crate::busy_registry::BusyRegistry;
use crate::image::{self, Image};
use crate::node::{Node, within_limit};
use crate::registry::{self, Registry};

#[tokio::test(flavor = "multi_thread")]
async fn images_are_pulled_by_tag_and_by_digest() {
    let node = Node::start_with(|config| config.insecure_registries = vec!["127.0.0.0/8".into()]).await;
    let mut registry = Registry::start(node.place.root.join("registry")).await;
    assert!(registry::answers_http(&registry.host));
    let image = Image::with_marker(json!({"Cmd": ["/bin/sh", "-c", "/bin/cat /etc/marker"]}), "one\n");
    registry.push("app:v1", &image).await;
    let name = format!("{}/app:v1", registry.host);

    // Many pulls at the same time share one download.
    let progress = watch::Sender::default();
    let pulls = (0..5).map(|_| node.runtime().pull(&name, None, &progress));
    for pulled in within_limit(futures_util::future::join_all(pulls)).await {
        assert_eq!(pulled.unwrap().digest, image.digest());
    }
    let state: PullProgress = progress.borrow().clone();
    assert_eq!((state.phase, state.layers, state.layers_done), (PullPhase::Done, 2, 2));
    let bytes: usize = image.layers.iter().map(Vec::len).sum();
    assert_eq!((state.done_bytes, state.total_bytes), (bytes as u64, bytes as u64));
    let mut config = node.script("pulled", "");
    (config.image, config.args) = (name.clone(), Vec::new());
    assert_eq!(node.stdout_of(&config).await, "one\n");

    // The tag gets another image.
    assert_eq!(node.images().resolve(&name, None).await.unwrap().digest, image.digest());
    let newer = Image::with_marker(json!({}), "newer\n");
    registry.push("app:v1", &newer).await;
    assert_eq!(node.images().resolve(&name, None).await.unwrap().digest, newer.digest());
    assert_eq!(node.pull(&name).await.unwrap().digest, newer.digest());
    let by_digest = format!("{}/app@{}", registry.host, image.digest());
    assert_eq!(node.pull(&by_digest).await.unwrap().reference, by_digest);

    // Without the registry the local image is used, and for a digest at once.
    registry.stop();
    assert_eq!(node.pull(&by_digest).await.unwrap().digest, image.digest());
    assert_eq!(node.pull(&name).await.unwrap().digest, newer.digest());
    let error = node.pull(&format!("{}/app:v2", registry.host)).await.unwrap_err();
    assert!(
        with_causes(&error).starts_with(&format!("cannot reach registry {}: ", registry.host)),
        "{error}"
    );

    let images = node.images().names().await.unwrap();
    let names: Vec<_> = images.iter().map(|image| (image.reference.as_str(), image.is_pulled)).collect();
    assert_eq!(names, [(&*name, true), (&*by_digest, true), ("docker.io/test/plain:v1", false)]);
    node.images().remove_names(&name, true).await.unwrap();
    assert!(matches!(node.images().remove_names(&name, true).await, Err(Error::NoSuchImage { .. })));
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_version_that_was_pulled_by_digest_has_the_tag() {
    let node = Node::start_with(|config| config.insecure_registries = vec!["127.0.0.0/8".into()]).await;
    let mut registry = Registry::start(node.place.root.join("registry")).await;
    let name = format!("{}/app:v1", registry.host);
    let [old, new] = ["old", "new"].map(|marker| Image::with_marker(json!({}), marker));
    for version in [&old, &new] {
        registry.push("app:v1", version).await;
        node.pull(&format!("{name}@{}", version.digest())).await.unwrap();
    }
    let images = node.images().names().await.unwrap();
    let name_of =
        |version: &Image| images.iter().find(|image| image.digest == version.digest()).unwrap().name();
    assert_eq!(name_of(&old), format!("{}/app@{}", registry.host, old.digest()));
    assert_eq!(name_of(&new), name);

    registry.stop();
    assert_eq!(node.pull(&name).await.unwrap().digest, new.digest());
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_of_a_registry_are_explained() {
    let node = Node::start_with(|config| config.insecure_registries = vec!["127.0.0.1/32".into()]).await;
    let registry = Registry::start_with(node.place.root.join("registry"), false, true).await;
    registry.push("app:v1", &image::plain()).await;
    let pull = async |name: &str, auth: Option<RegistryAuth>| {
        let name = format!("{}/{name}", registry.host);
        within_limit(node.runtime().pull(&name, auth.as_ref(), &watch::Sender::default())).await.map_err(
            |error| {
                assert_eq!(error.verdict(), Verdict::Reject, "{error:?}");
                with_causes(&error).replace(&registry.host, "HOST")
            },
        )
    };
    let good = || Some(RegistryAuth::basic("user", "secret"));
    let denied = "access to image HOST/app:v1 denied: it does not exist, or it needs other credentials \
                  (--with-registry-auth)";
    assert_eq!(pull("app:v1", None).await.unwrap_err(), denied);
    assert_eq!(pull("app:v1", Some(RegistryAuth::basic("user", "wrong"))).await.unwrap_err(), denied);
    let mut of_another = RegistryAuth::basic("user", "secret");
    of_another.server_address = "another.example".into();
    assert_eq!(pull("app:v1", Some(of_another)).await.unwrap_err(), denied, "the login is not sent");
    assert_eq!(pull("app:v1", good()).await.unwrap().digest, image::plain().digest());
    assert_eq!(pull("app:nope", good()).await.unwrap_err(), "No such image: HOST/app:nope");
    assert_eq!(pull("nope:v1", good()).await.unwrap_err(), "No such image: HOST/nope:v1");
    let absent = format!("app@sha256:{}", "0".repeat(64));
    assert_eq!(pull(&absent, good()).await.unwrap_err(), format!("No such image: HOST/{absent}"));
    let error = node.pull("UPPER").await.unwrap_err();
    assert!(with_causes(&error).starts_with("invalid image reference \"UPPER\": "), "{error}");
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn insecure_registries_need_a_setting() {
    let mut node = Node::start().await;
    let plain = Registry::start(node.place.root.join("plain")).await;
    let secure = Registry::start_with(node.place.root.join("secure"), true, false).await;
    for registry in [&plain, &secure] {
        registry.push("app:v1", &image::plain()).await;
    }
    let host = &plain.host;
    let error = node.pull(&format!("{host}/app:v1")).await.unwrap_err();
    assert_eq!(
        with_causes(&error),
        format!(
            "registry {host} speaks plain HTTP: to allow it, start swarmd on each node with --insecure-registry {host}"
        )
    );
    let name = format!("{}/app:v1", secure.host);
    let error = node.pull(&name).await.unwrap_err();
    let ca = node.config.certs_dir.join(&secure.host).join("ca.crt");
    let remedy = format!("put its CA into {} on each node", ca.display());
    assert!(with_causes(&error).ends_with(&remedy), "{}", with_causes(&error));

    // With the registry's CA, the pull works at once.
    std::fs::create_dir_all(ca.parent().unwrap()).unwrap();
    std::fs::copy(secure.directory.join("cert.pem"), &ca).unwrap();
    node.pull(&name).await.unwrap();
    node.images().remove_names(&name, true).await.unwrap();

    // It also works if the registry is configured as insecure.
    node.runtime().shutdown().await;
    std::fs::remove_file(&ca).unwrap();
    node.config.insecure_registries = vec![secure.host.clone()];
    node.runtime =
        Some(engine::runtime::containerd::Containerd::start(node.config.clone()).await.unwrap().into());
    node.pull(&name).await.unwrap();
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_that_is_busy_for_a_moment_is_waited_for() {
    let node = Node::start_with(|config| config.insecure_registries = vec!["127.0.0.0/8".into()]).await;
    let image = Image::with_marker(json!({"Cmd": ["/bin/cat", "/etc/marker"]}), "patience\n");
    let registry = BusyRegistry::start(&image).await;
    let name = format!("{}/app:v1", registry.host);
    assert_eq!(node.pull(&name).await.unwrap().digest, image.digest());
    let continued = registry.continued_from();
    // At least the configuration and the layer that other images do not have.
    assert!(continued.len() >= 2 && continued.iter().all(|from| *from > 0), "{continued:?}");
    let mut config = node.script("patient", "");
    (config.image, config.args) = (name, Vec::new());
    assert_eq!(node.stdout_of(&config).await, "patience\n");
    node.runtime().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn archives_are_imported() {
    let node = Node::start().await;
    let load =
        async |archive: Vec<u8>| within_limit(node.images().load_named(Box::new(Cursor::new(archive)))).await;
    let image = Image::with_marker(json!({"Entrypoint": ["/bin/cat", "/etc/marker"]}), "docker\n");
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&image.docker_archive("saved")).unwrap();
    assert_eq!(load(encoder.finish().unwrap()).await.unwrap(), ["docker.io/library/saved:latest"]);
    let mut config = node.script("saved", "");
    (config.image, config.args) = ("saved".into(), Vec::new());
    assert_eq!(node.stdout_of(&config).await, "docker\n");

    for (archive, message) in [
        (image.oci_archive("latest"), "no image in it has a name; save it by name"),
        (b"nonsense".repeat(1000), "it is no tar file"),
        (tar::Builder::new(Vec::new()).into_inner().unwrap(), "it has neither index.json nor manifest.json"),
        (image.oci_archive("x:y")[..20_000].to_vec(), "it has neither index.json nor manifest.json"),
    ] {
        let error = load(archive).await.unwrap_err();
        assert!(
            with_causes(&error).starts_with(&format!("image archive is not usable: {message}")),
            "{}",
            with_causes(&error)
        );
        assert_eq!(error.verdict(), Verdict::Reject);
    }
    assert_eq!(std::fs::read_dir(node.config.data_root.join("tmp")).unwrap().count(), 1);
    node.runtime().shutdown().await;
}
