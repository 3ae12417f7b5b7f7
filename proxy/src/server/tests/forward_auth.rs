//! What an authentication server is asked, and what becomes of its answer.

use proto::route::Routing;

use super::certificates::Certificate;
use super::scripted::{LOOPBACK, NO_CONTENT, ScriptedTask, answer};
use super::setup::{Setup, assert_has, status, until_closed};
use super::tasks::{REFUSING, WORKING};

const IDENTITY: &str = ",auth-header=Remote-User,auth-header=X-Authentik-*,auth-header=Authorization";

/// The host `web` asks the service `sso`.
struct Site {
    setup: Setup,
    server: ScriptedTask,
}

impl Site {
    async fn new(options: &str) -> Self {
        let setup = Setup::new("").await;
        let server = ScriptedTask::new().await;
        setup.route("sso", "", LOOPBACK);

        let options = format!(",forward-auth=http://sso:{}/verify?a=1{options}", server.port());
        let auth_services = [("sso".into(), "sso".into())].into();
        setup.update(Routing { auth_services, ..setup.routing("web", &options) }, &WORKING);
        Self { setup, server }
    }

    /// Returns what the server and the client have received.
    async fn exchange(&self, line: &str, headers: &str, verdict: &str) -> (String, String) {
        let judging = async { answer(&mut self.server.accept().await, verdict).await };
        tokio::join!(judging, self.setup.ask(line, headers))
    }
}

#[tokio::test]
async fn the_server_judges_the_real_request() {
    let site = Site::new(",trust=127.0.0.1").await;
    let headers = "X-Forwarded-Uri: forged\nX-Forwarded-Host: forged\nX-Forwarded-Method: forged\n\
                   X-Original-Method: forged\nCookie: a=1\nCookie: b=2\nProxy-Authorization: Basic YTpi\n\
                   X-Forwarded-For: 10.0.0.1, 192.0.2.1\nContent-Length: 6\n\nbody";

    let (subrequest, response) = site.exchange("PUT http://WEB.:4711/a%2Fb?c", headers, NO_CONTENT).await;

    for line in [
        "GET /verify?a=1 HTTP/1.1",
        &format!("Host: sso:{}", site.server.port()),
        "X-Forwarded-Method: PUT",
        "X-Forwarded-Proto: http",
        "X-Forwarded-Host: web",
        "X-Forwarded-Uri: /a%2Fb?c",
        "X-Forwarded-For: 192.0.2.1",
        "Cookie: a=1; b=2",
        "Proxy-Authorization: Basic YTpi",
    ] {
        assert_has(&subrequest, &format!("{line}\r\n"));
    }
    assert!(!subrequest.contains("forged") && !subrequest.contains("Content-Length"), "{subrequest}");
    assert!(response.ends_with("body\r\n"), "{response}");
}

#[tokio::test]
async fn the_server_can_be_asked_with_the_clients_method() {
    let site = Site::new(",auth-keep-method").await;
    let (subrequest, response) = site.exchange("DELETE /", "Content-Length: 6\n\nbody", NO_CONTENT).await;

    assert!(subrequest.starts_with("DELETE /verify") && !subrequest.contains("Length: 6"), "{subrequest}");
    assert!(response.ends_with("body\r\n"), "{response}");
}

#[tokio::test]
async fn the_log_names_the_servers_user_or_refusal() {
    for (verdict, field, expected) in [
        ("204 OK\nRemote-User: ann", "user", "ann"),
        ("401 No\nContent-Length: 0", "refusal", "forward_auth"),
    ] {
        let site = Site::new(",log").await;
        site.exchange("GET /", "", &format!("HTTP/1.1 {verdict}\n\n")).await;
        assert_eq!(site.setup.access_entry().await[field], expected);
    }
}

#[tokio::test]
async fn only_the_server_names_the_user() {
    let site = Site::new(IDENTITY).await;
    let forged = "Remote_User: forged\nRemote.User: forged\nX_Authentik_Groups: forged\n\
                  Connection: remote-user\nAuthorization: token\n";
    let verdict =
        "HTTP/1.1 204 OK\nRemote-User: ann\nX-Authentik-Uid: 7\nOther: unlisted\nSet-Cookie: s=2\n\n";

    let (subrequest, response) = site.exchange("GET /", forged, verdict).await;
    assert_has(&subrequest, "Authorization: token");
    for part in ["remote-user: ann", "x-authentik-uid: 7", "Set-Cookie: s=2", "Cache-Control: private"] {
        assert_has(&response, part);
    }
    for part in ["forged", "unlisted", "token"] {
        assert!(!response.contains(part), "{response}");
    }

    site.setup.route("web/api", "", &WORKING);
    let response = site.setup.ask("GET /api", forged).await;
    assert!(response.contains("authorization: token") && !response.contains("forged"), "{response}");
}

#[tokio::test]
async fn an_exception_from_a_protected_wildcard_passes_no_identity() {
    let setup = Setup::new("").await;
    setup.route("*.a.test", &format!(",forward-auth=http://sso{IDENTITY}"), &WORKING);
    setup.route("x.a.test/api", "", &WORKING);

    let response = setup.raw("GET /api HTTP/1.0\nHost: x.a.test\nRemote-User: forged\n\n").await;
    assert!(status(&response) == "200" && !response.contains("forged"), "{response}");
}

#[tokio::test]
async fn a_route_can_declare_its_public_port() {
    let site = Site::new(",request-header=X-Forwarded-Port:8443").await;

    let (subrequest, _) = site.exchange("GET http://web:4711/", "", NO_CONTENT).await;
    assert_has(&subrequest, "X-Forwarded-Host: web:8443\r\n");
}

#[tokio::test]
async fn no_path_leads_out_of_a_public_rule_of_the_server() {
    let site = Site::new("").await;
    assert_eq!(status(&site.setup.ask("GET /public/%252e%252e/admin", "").await), "400");
}

#[tokio::test]
async fn conditions_and_ranges_reach_only_the_task() {
    let site = Site::new("").await;
    let headers = "if-none-match: *\nrange: bytes=9-\n";

    let (subrequest, response) = site.exchange("GET /", headers, NO_CONTENT).await;

    for header in headers.lines() {
        assert!(!subrequest.to_lowercase().contains(header), "{subrequest}");
        assert_has(&response, header);
    }
}

#[tokio::test]
async fn a_broad_pattern_does_not_turn_a_client_into_its_load_balancer() {
    let site = Site::new(",auth-header=X-Forwarded-*,trust=127.0.0.1,allow=127.0.0.0/8").await;
    assert_eq!(status(&site.setup.ask("GET /", "X-Forwarded-For: 192.0.2.1\n").await), "403");

    let headers = "X-Forwarded-Proto: https\nX-Forwarded-User: forged\n";
    let (_, response) = site.exchange("GET /", headers, NO_CONTENT).await;
    assert!(response.contains("x-forwarded-proto: https") && !response.contains("forged"), "{response}");
}

#[tokio::test]
async fn only_the_browser_may_cache_a_response_that_renews_the_session() {
    let site = Site::new(r#","response-header=Cache-Control:Public, max-age=60""#).await;

    let (_, response) = site.exchange("GET /", "", "HTTP/1.1 204 OK\nSet-Cookie: s=2\n\n").await;
    assert_has(&response, "Cache-Control: private, max-age=60\r\n");
}

#[tokio::test]
async fn a_denial_reaches_the_client() {
    let site = Site::new("").await;
    let verdict = "HTTP/1.1 302 Found\nLocation: /login\nSet-Cookie: csrf=1\nContent-Length: 7\n\nsign in";

    let (_, response) = site.exchange("GET /", "", verdict).await;

    for part in ["302 Found", "Location: /login", "Set-Cookie: csrf=1", "\r\n\r\nsign in"] {
        assert_has(&response, part);
    }
}

#[tokio::test]
async fn nobody_gets_in_without_a_verdict() {
    for verdict in ["", "garbage\n\n", "HTTP/1.1 500 Oops\n\n", "HTTP/1.1 200 OK\nContent-Length: 9\n\n"] {
        let site = Site::new("").await;
        let (_, response) = site.exchange("GET /", "", verdict).await;
        assert_eq!(status(&response), "503", "{verdict}");
        assert_eq!(site.setup.access_entry().await["cause"], "auth");
    }

    let silent = Site::new(",timeout=1s").await;
    assert_eq!(status(&silent.setup.ask("GET /", "").await), "503");

    let missing = Setup::new(",forward-auth=http://sso").await;
    assert_eq!(status(&missing.ask("GET /", "").await), "503");
    assert_has(&missing.next_error_line().await, "its service does not exist");
}

#[tokio::test]
async fn another_task_of_the_server_takes_over() {
    let site = Site::new("").await;
    site.setup.route("sso", "", &[REFUSING, WORKING[0]]);

    let (_, response) = site.exchange("GET /", "", NO_CONTENT).await;
    assert_eq!(status(&response), "200");
}

#[tokio::test]
async fn a_connection_to_the_server_is_reused_until_it_has_a_login() {
    let Site { setup, server } = Site::new("").await;
    let judging = async {
        let mut stream = server.accept().await;
        answer(&mut stream, NO_CONTENT).await;
        answer(&mut stream, NO_CONTENT).await;
        assert_eq!(until_closed(stream).await, "");
    };
    let asking = async {
        for headers in ["", "Authorization: Negotiate YQ==\n"] {
            assert_eq!(status(&setup.ask("GET /", headers).await), "200");
        }
    };
    tokio::join!(judging, asking);
}

#[tokio::test]
async fn a_server_outside_the_swarm_is_resolved_and_must_prove_its_name() {
    let site = Site::new("").await;
    let Site { setup, server } = &site;

    setup.route("web", &format!(",forward-auth=http://localhost:{}", server.port()), &WORKING);
    let (_, response) = site.exchange("GET /", "", NO_CONTENT).await;
    assert_eq!(status(&response), "200");

    setup.route("web", &format!(",forward-auth=https://localhost:{}", server.port()), &WORKING);
    let untrusted = async { Certificate::new("localhost").acceptor().accept(server.accept().await).await };
    let (handshake, response) = tokio::join!(untrusted, setup.ask("GET /", ""));
    assert!(handshake.is_err());
    assert_eq!(status(&response), "503");
}

#[tokio::test]
async fn a_url_that_leads_back_to_the_route_is_asked_once() {
    let setup = Setup::new("").await;
    setup.route("*", &format!(",trust=127.0.0.1,forward-auth=http://{}", setup.address), &WORKING);

    assert_has(&setup.raw("GET / HTTP/1.0\nHost: other\n\n").await, "is itself behind forward-auth");
}

#[tokio::test]
async fn a_server_behind_a_route_never_judges_its_own_url() {
    let setup = Setup::new("").await;
    setup.route("web", &format!(",forward-auth=http://{},auth-header=Seen", setup.address), &WORKING);

    setup.route("*", "", &WORKING);
    assert_has(&setup.ask("GET /a", "").await, "Name the service instead");

    setup.route("*", ",trust=127.0.0.1", &WORKING);
    assert_has(&setup.ask("GET /a", "").await, "x-forwarded-uri: /a");
}
