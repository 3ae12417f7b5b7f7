//! A registry for one test.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use reqwest::header::{CONTENT_TYPE, LOCATION};
use reqwest::{Method, Url};

use crate::image::{Image, MANIFEST};
use crate::node::{LIMIT, until};

/// `user:secret` (bcrypt, 5 rounds).
const PASSWORDS: &str = "user:$2b$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";

pub struct Registry {
    pub host: String,
    pub directory: PathBuf,
    tls: bool,
    process: Child,
}

impl Registry {
    /// A registry without TLS and authentication.
    pub async fn start(directory: PathBuf) -> Self {
        Self::start_with(directory, false, false).await
    }

    pub async fn start_with(directory: PathBuf, tls: bool, passwords: bool) -> Self {
        std::fs::create_dir_all(&directory).unwrap();
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let shown = directory.display();
        let mut config = format!(
            "version: 0.1\nlog:\n  level: error\nstorage:\n  filesystem:\n    rootdirectory: {shown}/store\nhttp:\n  addr: {address}\n"
        );
        if tls {
            certificate(&directory);
            config += &format!("  tls:\n    certificate: {shown}/cert.pem\n    key: {shown}/key.pem\n");
        }
        if passwords {
            std::fs::write(directory.join("passwords"), PASSWORDS).unwrap();
            config += &format!("auth:\n  htpasswd:\n    realm: test\n    path: {shown}/passwords\n");
        }
        let path = directory.join("config.yml");
        std::fs::write(&path, config).unwrap();
        let log = std::fs::File::create(directory.join("log")).unwrap();
        let process = Command::new("docker-registry")
            .arg("serve")
            .arg(path)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("docker-registry is installed");
        until("the registry listens", || TcpStream::connect(address).is_ok()).await;
        Self { host: address.to_string(), directory, tls, process }
    }

    pub async fn push(&self, name: &str, image: &Image) {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = reqwest::Client::builder().danger_accept_invalid_certs(true).no_proxy().build().unwrap();
        let request = |method, url: Url| client.request(method, url).basic_auth("user", Some("secret"));
        let (repository, tag) = name.split_once(':').unwrap_or((name, "latest"));
        let scheme = if self.tls { "https" } else { "http" };
        let base = Url::parse(&format!("{scheme}://{}/v2/{repository}/", self.host)).unwrap();
        for blob in image.layers.iter().chain([&image.config]) {
            let started = request(Method::POST, base.join("blobs/uploads/").unwrap()).send().await.unwrap();
            let mut upload = base.join(started.headers()[LOCATION].to_str().unwrap()).unwrap();
            upload.query_pairs_mut().append_pair("digest", &crate::image::digest(blob));
            request(Method::PUT, upload).body(blob.clone()).send().await.unwrap().error_for_status().unwrap();
        }
        let put = request(Method::PUT, base.join(&format!("manifests/{tag}")).unwrap());
        let put = put.header(CONTENT_TYPE, MANIFEST).body(image.manifest.clone());
        put.send().await.unwrap().error_for_status().unwrap();
    }

    pub fn stop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.stop();
    }
}

fn certificate(directory: &std::path::Path) {
    let made = Command::new("openssl")
        .args([
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-days",
            "2",
        ])
        .args(["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"])
        .args(["-addext", "basicConstraints=critical,CA:FALSE"])
        .arg("-keyout")
        .arg(directory.join("key.pem"))
        .arg("-out")
        .arg(directory.join("cert.pem"))
        .stderr(Stdio::null())
        .status();
    assert!(made.expect("openssl is installed").success());
}

/// Returns whether the server answers plain HTTP, so that a test can check that it reaches the right registry.
pub fn answers_http(host: &str) -> bool {
    let mut stream = TcpStream::connect(host).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream.write_all(b"GET /v2/ HTTP/1.0\r\n\r\n").unwrap();
    let mut start = [0; 5];
    stream.read_exact(&mut start).is_ok() && start == *b"HTTP/"
}
