//! Handshakes, certificates, redirects and ACME challenges.

use std::io;
use std::sync::Arc;

use proto::route::{HostKeys, ProxySettings, Routing};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::certificates::Certificate;
use super::setup::{Setup, assert_has, status, until_closed};
use super::tasks::WORKING;

/// Routes the host over HTTPS.
fn install(setup: &Setup, keys: HostKeys) {
    let routing = setup.routing(&keys.host, ",tls=internal");
    setup.update(Routing { hosts: vec![keys], ..routing }, &WORKING);
}

/// Gives the host a certificate from a new CA, and returns a client that trusts only that CA.
pub fn certify(setup: &Setup, host: &str, version: &'static SupportedProtocolVersion) -> ClientConfig {
    let Certificate { root, keys } = Certificate::new(host);
    install(setup, keys);
    trusting(&root, version)
}

pub fn trusting(root: &str, version: &'static SupportedProtocolVersion) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(root.as_bytes()).unwrap()).unwrap();
    ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

pub async fn connect(
    setup: &Setup,
    client: ClientConfig,
    host: &'static str,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(setup.tls_address).await?;
    TlsConnector::from(Arc::new(client)).connect(host.try_into().unwrap(), stream).await
}

#[tokio::test]
async fn both_versions_of_tls_are_served() {
    for version in [&TLS12, &TLS13] {
        let setup = Setup::new("").await;
        let client = certify(&setup, "web", version);

        let mut stream = connect(&setup, client, "web").await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n").await.unwrap();
        assert_has(&until_closed(stream).await, "x-forwarded-proto: https");
    }
}

#[tokio::test]
async fn http2_is_preferred() {
    let setup = Setup::new("").await;
    let mut client = certify(&setup, "web", &TLS13);
    client.alpn_protocols = vec![b"http/1.1".into(), b"h2".into()];

    let stream = connect(&setup, client, "web").await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol().unwrap(), b"h2");
}

#[tokio::test]
async fn a_new_certificate_replaces_the_old_one() {
    let setup = Setup::new("").await;
    let trusts_old = certify(&setup, "*.shop.test", &TLS13);
    let trusts_new = certify(&setup, "*.shop.test", &TLS13);

    connect(&setup, trusts_new, "www.shop.test").await.unwrap();
    connect(&setup, trusts_old, "www.shop.test").await.unwrap_err();
}

#[tokio::test]
async fn http_answers_the_challenge_and_redirects_once_there_is_a_certificate() {
    let setup = Setup::new("").await;
    install(&setup, HostKeys { host: "web".into(), pem: Vec::new(), key_authorization: "token.key".into() });

    assert_has(&setup.ask("GET /", "").await, "has not been issued yet");
    assert_has(&setup.ask("GET /.well-known/acme-challenge/token", "").await, "token.key");
    assert_eq!(status(&setup.ask("GET /.well-known/acme-challenge/other", "").await), "503");

    certify(&setup, "web", &TLS13);
    let answer = setup.ask("GET /page?q=1", "").await;
    assert_eq!(status(&answer), "308");
    assert_has(&answer, "Location: https://web/page?q=1\r\n");
}

#[tokio::test]
async fn a_cdn_can_fetch_the_first_challenge_over_https() {
    let setup = Setup::new("").await;
    let fetch = async || {
        let entry = format!("web:443:{}", setup.tls_address);
        let url = "https://web/.well-known/acme-challenge/token";
        let curl = Command::new("curl").args(["-ks", "--noproxy", "*", "--connect-to", &entry, url]).output();
        curl.await.unwrap().stdout
    };

    install(&setup, HostKeys { host: "web".into(), pem: Vec::new(), key_authorization: "token.key".into() });
    assert_eq!(fetch().await, b"token.key");

    install(&setup, HostKeys { host: "web".into(), ..HostKeys::default() });
    assert_eq!(fetch().await, b"");
}

#[tokio::test]
async fn failed_and_abandoned_handshakes_are_told_apart() {
    let setup = Setup::new("").await;
    let client = certify(&setup, "web", &TLS13);

    connect(&setup, client, "other").await.unwrap_err();
    let logged = setup.next_error_line().await;
    assert_has(&logged, "tls (1 so far): client 127.0.0.1");
    assert_has(&logged, "no server certificate");

    drop(TcpStream::connect(setup.tls_address).await.unwrap());
    assert_has(&setup.next_error_line().await, "tls_abandoned (1 so far)");
}

#[tokio::test]
async fn a_damaged_certificate_is_an_error_but_a_missing_one_is_not() {
    let setup = Setup::new("").await;
    for pem in ["damaged", ""] {
        install(&setup, HostKeys { host: "web".into(), pem: pem.into(), ..HostKeys::default() });
    }

    assert_has(&setup.next_error_line().await, "web: cannot load the certificate: expected a private key");
    assert_eq!(setup.errors("certificate"), 1);
}

#[tokio::test]
async fn the_default_certificate_serves_names_without_their_own() {
    let setup = Setup::new("").await;
    let trusts_own = certify(&setup, "own.shop.test", &TLS13);
    let default = Certificate::new("*.shop.test");
    let trusts_default = trusting(&default.root, &TLS13);
    setup.configure(ProxySettings { default_certificate: default.keys.pem, ..ProxySettings::default() });

    connect(&setup, trusts_own, "own.shop.test").await.unwrap();
    connect(&setup, trusts_default.clone(), "other.shop.test").await.unwrap();

    let mut nameless = trusts_default.clone();
    nameless.enable_sni = false;
    connect(&setup, nameless, "nameless.shop.test").await.unwrap();

    setup.route("own.shop.test", ",tls=default", &WORKING);
    connect(&setup, trusts_default.clone(), "own.shop.test").await.unwrap();

    setup.configure(ProxySettings::default());
    connect(&setup, trusts_default, "last.shop.test").await.unwrap_err();
}
