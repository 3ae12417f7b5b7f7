use std::cell::Cell;
use std::convert::Infallible;
use std::path::PathBuf;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::authorization::{TokenServer, token_server};
use super::*;
use crate::image::RegistryAuth;
use crate::image::name::Name;
use crate::image::registry::{Mirrors, Registries};

const MANIFEST: &str = r#"{"schemaVersion":2}"#;

fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
    let line = |&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
    lines.iter().map(line).collect()
}

#[test]
fn the_pause_is_read_in_seconds_and_as_a_date() {
    let date = ("date", "Fri, 18 Dec 2026 10:00:00 GMT");
    for (retry_after, pause) in [
        ("120", Some(120)),
        (" 0 ", Some(0)),
        ("Fri, 18 Dec 2026 10:00:30 GMT", Some(30)),
        ("Fri, 18 Dec 2026 09:00:00 GMT", Some(0)),
        ("soon", None),
        ("-1", None),
    ] {
        let found = super::retry_after(&headers(&[date, ("retry-after", retry_after)]));
        assert_eq!(found, pause.map(Duration::from_secs), "{retry_after}");
    }
    assert_eq!(super::retry_after(&headers(&[date])), None);
}

#[test]
fn an_identity_token_is_sent_to_token_servers_with_tls_only() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let http = reqwest::Client::new();
    let identity = Some(Identity { token: "secret".to_owned(), http: http.clone() });
    let client = Distribution::new(http, Transport::Https, Login::Anonymous, identity);
    let request = |realm: &str| {
        let server =
            TokenServer { realm: realm.to_owned(), service: Some("r".to_owned()), scopes: Vec::new() };
        client.token_request(&"r.example/app:v1".parse().unwrap(), &server)
    };
    let sent = request("https://auth.example/token").unwrap().build().unwrap();
    let form = String::from_utf8(sent.body().unwrap().as_bytes().unwrap().to_vec()).unwrap();
    assert_eq!((sent.method(), sent.url().query()), (&Method::POST, None));
    assert_eq!(
        form,
        "scope=repository%3Aapp%3Apull&service=r&grant_type=refresh_token&refresh_token=secret&client_id=swarmd"
    );
    assert!(matches!(request("http://auth.example/token"), Err(Failure::Unusable(_))));
}

#[test]
fn a_password_goes_to_a_token_server_without_tls_only_for_an_insecure_registry() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let server =
        TokenServer { realm: "http://auth.example/token".to_owned(), service: None, scopes: Vec::new() };
    let is_sent = |transport, login| {
        let client = Distribution::new(reqwest::Client::new(), transport, login, None);
        client.token_request(&"r.example/app:v1".parse().unwrap(), &server).is_ok()
    };
    let password = || Login::Basic("user".to_owned(), "secret".to_owned());
    assert!(!is_sent(Transport::Https, password()));
    assert!(is_sent(Transport::Unverified, password()) && is_sent(Transport::Https, Login::Anonymous));
}

#[test]
fn the_token_server_is_found_among_the_challenges() {
    let found = |value| token_server(&headers(&[("www-authenticate", value)]));
    let server = found(r#"Basic realm="x", bearer Realm="https://auth.example/token",service="r""#).unwrap();
    assert_eq!((server.realm.as_str(), server.service.as_deref()), ("https://auth.example/token", Some("r")));
    assert!(found(r#"Basic realm="registry""#).is_none());
    assert!(found("Bearer").is_none());
    assert!(token_server(&HeaderMap::new()).is_none());
}

/// Reads a request with its body. `None`: the client speaks TLS, or has gone.
async fn read_request(client: &mut TcpStream) -> Option<String> {
    let mut request: Vec<u8> = Vec::with_capacity(4 << 10);
    loop {
        client.read_buf(&mut request).await.ok().filter(|length| *length > 0)?;
        let text = str::from_utf8(&request).ok()?;
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        if length.map_or(0, |length| length.parse::<usize>().unwrap()) == body.len() {
            return Some(text.to_owned());
        }
    }
}

/// Answers as a registry does that takes only access tokens, and as its token server.
fn answer(host: &str, request: &str) -> String {
    let is_for_token = request.starts_with("POST /token ");
    assert_eq!(request.contains("refresh_token=identity"), is_for_token, "{request}");
    let (status, header, body) = if is_for_token {
        assert!(request.contains("service=mock") && request.contains("scope=repository%3Aapp%3Apull"));
        ("200 OK", String::new(), r#"{"access_token":"access","expires_in":60}"#)
    } else if request.contains("authorization: Bearer access\r\n") {
        ("200 OK", String::new(), MANIFEST)
    } else {
        let challenge = format!("Bearer realm=\"http://{host}/token\",service=\"mock\"");
        ("401 Unauthorized", format!("www-authenticate: {challenge}\r\n"), "")
    };
    response(status, &header, body)
}

fn response(status: &str, header: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\n{header}content-length: {length}\r\nconnection: close\r\n\r\n{body}")
}

async fn serve(server: &TcpListener, answer: impl Fn(&str) -> String) -> Infallible {
    loop {
        let (mut client, _) = server.accept().await.unwrap();
        let request = read_request(&mut client).await;
        let answer = request.map_or("HTTP/1.1 400 Bad Request\r\n\r\n".into(), |text| answer(&text));
        // A client that has gone needs no answer.
        let _ = client.write_all(answer.as_bytes()).await;
    }
}

#[tokio::test]
async fn an_identity_token_is_exchanged_at_the_token_server_only() {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = server.local_addr().unwrap().to_string();
    let registries = Registries::new(&["127.0.0.1/32".to_owned()], PathBuf::from("/none")).unwrap();
    let name = Name::parse(&format!("{host}/app:v1")).unwrap();
    let login = RegistryAuth::parse(r#"{"identitytoken":"identity"}"#).unwrap();
    let (_, found) = tokio::select! {
        found = registries.resolve(&name, login.as_ref(), false) => found.unwrap(),
        never = serve(&server, |request| answer(&host, request)) => match never {},
    };
    assert_eq!(found.digest, manifest::digest(MANIFEST.as_bytes()));
}

async fn listen() -> (TcpListener, String) {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = server.local_addr().unwrap().to_string();
    (server, host)
}

/// A registry whose `/v2/` is open. It has the repository `basic` for a password, and `bearer` for a token.
fn partly_open(host: &str, request: &str) -> String {
    let has_password = request.contains("authorization: Basic dTpw\r\n");
    let refuse =
        |challenge: &str| response("401 Unauthorized", &format!("www-authenticate: {challenge}\r\n"), "");
    match request.split([' ', '/', '?']).find(|part| ["basic", "bearer", "token"].contains(part)) {
        None => response("200 OK", "", "{}"),
        Some("token") if has_password && request.contains("scope=inner") => {
            response("200 OK", "", r#"{"Token":"t"}"#)
        }
        Some("basic") if has_password => response("200 OK", "", MANIFEST),
        Some("bearer") if request.contains("authorization: Bearer t\r\n") => response("200 OK", "", MANIFEST),
        Some("bearer") => refuse(&format!("Bearer realm=\"http://{host}/token\",scope=\"inner\"")),
        Some(_) => refuse("Basic realm=\"mock\""),
    }
}

#[tokio::test]
async fn the_challenge_of_the_refused_request_is_answered_even_after_a_redirect() {
    let ((inner, inner_host), (outer, outer_host)) = (listen().await, listen().await);
    let redirect = |request: &str| {
        assert!(!request.contains("authorization"), "{request}");
        let path = request.split(' ').nth(1).unwrap();
        response("307 Temporary Redirect", &format!("location: http://{inner_host}{path}\r\n"), "")
    };
    let registries = Registries::new(&["127.0.0.1/32".to_owned()], PathBuf::from("/none")).unwrap();
    let pulls = async {
        for host in [&inner_host, &outer_host] {
            for (repository, password) in
                [("basic", "p"), ("bearer", "p"), ("bearer", "p"), ("basic", "x"), ("bearer", "x")]
            {
                let name = Name::parse(&format!("{host}/{repository}:v1")).unwrap();
                let login =
                    RegistryAuth::parse(&format!(r#"{{"username":"u","password":"{password}"}}"#)).unwrap();
                match registries.resolve(&name, login.as_ref(), false).await {
                    Ok(_) => assert_eq!(password, "p"),
                    Err(error) => assert!(password == "x" && error.to_string().contains("denied"), "{error}"),
                }
            }
        }
    };
    tokio::select! {
        () = pulls => {}
        never = serve(&inner, |request| partly_open(&inner_host, request)) => match never {},
        never = serve(&outer, redirect) => match never {},
    }
}

#[test]
fn the_docker_hub_is_reached_by_the_name_that_docker_uses() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = Distribution::new(reqwest::Client::new(), Transport::Https, Login::Anonymous, None);
    let url = client.url(Name::parse("nginx").unwrap().reference(), "manifests/1");
    assert_eq!(url, "https://registry-1.docker.io/v2/library/nginx/manifests/1");
}

#[tokio::test]
async fn a_mirror_is_asked_first_and_gets_no_login() {
    let ((upstream, upstream_host), (mirror, mirror_host)) = (listen().await, listen().await);
    let mut mirrors = Mirrors::parse(&[format!("http://{mirror_host}/hub")]).unwrap();
    mirrors.upstream.clone_from(&upstream_host);
    let registries = Registries::new(std::slice::from_ref(&upstream_host), PathBuf::from("/none"))
        .unwrap()
        .with_mirrors(mirrors);
    let cache = |request: &str| {
        assert!(!request.contains("authorization"), "{request}");
        match request.starts_with("GET /hub/v2/basic/manifests/cached ") {
            true => response("200 OK", "", "{}"),
            false => response("401 Unauthorized", "www-authenticate: Basic realm=\"cache\"\r\n", ""),
        }
    };
    let login = RegistryAuth::parse(r#"{"username":"u","password":"p"}"#).unwrap();
    let pulls = async {
        for (tag, expected) in [("cached", "{}"), ("private", MANIFEST)] {
            let name = Name::parse(&format!("{upstream_host}/basic:{tag}")).unwrap();
            let (_, found) = registries.resolve(&name, login.as_ref(), false).await.unwrap();
            assert_eq!(found.document, expected.as_bytes());
        }
    };
    tokio::select! {
        () = pulls => {}
        never = serve(&upstream, |request| partly_open(&upstream_host, request)) => match never {},
        never = serve(&mirror, cache) => match never {},
    }
}

fn local_registries() -> Registries {
    Registries::new(&["127.0.0.1/32".to_owned()], PathBuf::from("/none")).unwrap()
}

#[tokio::test]
async fn a_token_is_renewed_when_it_expires_and_once_after_a_refusal() {
    let (server, host) = listen().await;
    let issued = Cell::new(0);
    let oldest_valid = Cell::new(1);
    let registry = |request: &str| {
        if request.starts_with("GET /token") {
            issued.set(issued.get() + 1);
            return response("200 OK", "", &format!(r#"{{"token":"{}","expires_in":3600}}"#, issued.get()));
        }
        let challenge = format!("www-authenticate: Bearer realm=\"http://{host}/token\"\r\n");
        match request.lines().find_map(|line| line.strip_prefix("authorization: Bearer ")) {
            None => response("401 Unauthorized", &challenge, ""),
            Some(token) if token.parse::<u32>().unwrap() >= oldest_valid.get() => {
                response("200 OK", "", MANIFEST)
            }
            Some(_) => response("400 Bad Request", "", r#"{"errors":[{"code":"DENIED"}]}"#),
        }
    };

    let client = local_registries().client(&host, Transport::Http, None).unwrap();
    let image = format!("{host}/app:v1").parse().unwrap();
    let pull_after = async |minutes: u64| {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(60 * minutes)).await;
        tokio::time::resume();
        (client.manifest(&image).await.is_ok(), issued.get())
    };
    let pulls = async {
        assert_eq!(pull_after(0).await, (true, 1));
        assert_eq!(pull_after(30).await, (true, 1));
        assert_eq!(pull_after(30).await, (true, 2));
        oldest_valid.set(3);
        assert_eq!(pull_after(0).await, (true, 3));
        oldest_valid.set(u32::MAX);
        assert_eq!(pull_after(0).await, (false, 4));
    };
    tokio::select! {
        () = pulls => {}
        never = serve(&server, registry) => match never {},
    }
}

#[tokio::test]
async fn a_denial_quotes_the_registry() {
    let (server, host) = listen().await;
    let registries = local_registries();
    let name = Name::parse(&format!("{host}/app:v1")).unwrap();

    for (body, expected) in [
        (r#"{"errors":[{"code":"DENIED","message":"token\nexpired"}]}"#, "403 Forbidden (token expired)"),
        ("account suspended\n", "403 Forbidden (account suspended)"),
        ("<html>no</html>", "it does not exist, or"),
    ] {
        let error = tokio::select! {
            found = registries.resolve(&name, None, false) => found.err().unwrap(),
            never = serve(&server, |_| response("403 Forbidden", "", body)) => match never {},
        };
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_manifest_is_downloaded_only_if_its_digest_is_unknown() {
    let (server, host) = listen().await;
    let current = Cell::new(MANIFEST);
    let status_of_head = Cell::new("200 OK");
    let downloads = Cell::new(0);
    let digest = || manifest::digest(current.get().as_bytes());
    let registry = |request: &str| {
        if request.starts_with("HEAD ") {
            return response(status_of_head.get(), &format!("docker-content-digest: {}\r\n", digest()), "");
        }
        downloads.set(downloads.get() + u32::from(request.contains("/manifests/")));
        response("200 OK", "", current.get())
    };

    let registries = local_registries();
    let downloads_for = async |image: &str| {
        let name = Name::parse(&format!("{host}/{image}")).unwrap();
        let (_, found) = registries.resolve(&name, None, false).await.unwrap();
        assert_eq!(found.document, current.get().as_bytes());
        downloads.take()
    };
    let lookups = async {
        assert_eq!(downloads_for("app:v1").await, 1);
        assert_eq!(downloads_for("app:v1").await, 0);
        assert_eq!(downloads_for(&format!("app@{}", digest())).await, 0);
        assert_eq!(downloads_for("other:v1").await, 1);
        current.set("{}");
        assert_eq!(downloads_for("app:v1").await, 1);
        status_of_head.set("405 Method Not Allowed");
        assert_eq!(downloads_for("app:v1").await, 1);
    };
    tokio::select! {
        () = lookups => {}
        never = serve(&server, registry) => match never {},
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_registry_gets_half_a_minute_unless_a_local_image_will_do() {
    let (_server, host) = listen().await;
    let registries = Registries::new(&[], PathBuf::from("/none")).unwrap();
    let name = Name::parse(&format!("{host}/app:v1")).unwrap();

    for (has_local_image, seconds) in [(true, 15), (true, 0), (false, 30)] {
        let begun = tokio::time::Instant::now();
        let error = registries.resolve(&name, None, has_local_image).await.err().unwrap();

        assert!(matches!(error, crate::Error::Unreachable { .. }), "{error}");
        assert_eq!(begun.elapsed().as_secs(), seconds);
    }
}
