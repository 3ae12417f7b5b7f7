//! Redirects, edited headers, maintenance pages, and responses to HEAD.

use http::Request;
use http_body_util::BodyExt;
use proto::model::DataKind;
use proto::route::{RouteFile, Routing};

use super::setup::{Setup, assert_has, status};
use super::tasks::WORKING;

#[tokio::test]
async fn a_redirect_needs_no_task_but_keeps_its_protections() {
    let setup = Setup::new("").await;
    setup.route("web/old", ",redirect=https://new.test/docs,redirect-status=302", &[]);

    let answer = setup.ask("GET /old/a?b", "").await;
    assert_eq!(status(&answer), "302");
    assert_has(&answer, "Location: https://new.test/docs/a?b\r\n");

    setup.route("web/old", ",redirect=/new,allow=192.0.2.1", &[]);
    assert_eq!(status(&setup.ask("GET /old", "").await), "403");
}

#[tokio::test]
async fn a_client_cannot_undo_request_headers() {
    let edits = ",request-header=X-Role:guest,request-header=-X-Debug,\
                 request-header=X-Forwarded-Proto:https,request-header=Host:inner";
    let forged = "X-Role: forged\nX_Role: forged\nX.Debug: forged\nConnection: x-role\n";

    for (protocol, host) in [("", "host: inner"), (",h2c", "http://inner/")] {
        let setup = Setup::new(&format!("{edits}{protocol}")).await;
        let answer = setup.ask("GET /", forged).await;

        assert!(!answer.contains("forged"), "{answer}");
        for part in ["x-role: guest", "x-forwarded-proto: https", "x-forwarded-host: web", host] {
            assert_has(&answer, part);
        }
    }
}

#[tokio::test]
async fn errors_get_the_response_headers_but_no_lifetime() {
    let edits =
        ",response-header=-Seen,response-header=X-Frame-Options:DENY,response-header=Cache-Control:max-age=9";
    let setup = Setup::new(edits).await;

    for (line, lifetime) in [("GET /", "max-age=9"), ("POST /crash", "no-store")] {
        let answer = setup.ask(line, "").await;
        assert!(!answer.contains("Seen"), "{answer}");
        assert_has(&answer, "X-Frame-Options: DENY");
        assert_has(&answer, &format!("Cache-Control: {lifetime}"));
    }
}

#[tokio::test]
async fn hsts_is_sent_only_over_https() {
    let setup = Setup::new(",hsts=1d,hsts-subdomains,trust=127.0.0.1").await;

    let secure = setup.ask("GET /", "X-Forwarded-Proto: https\n").await;
    assert_has(&secure, "Strict-Transport-Security: max-age=86400; includeSubDomains\r\n");
    assert!(!setup.ask("GET /", "").await.contains("Strict"));
}

#[tokio::test]
async fn maintenance_shows_a_page_to_all_but_the_listed_addresses() {
    let setup = Setup::new(",maintenance").await;
    let answer = setup.ask("GET /", "").await;
    for part in ["503 Service", "text/html", "Retry-After", "no-store", "Down for maintenance"] {
        assert_has(&answer, part);
    }

    let routing = setup.routing("web", ",maintenance=config:page,maintenance-allow=10.0.0.1,trust=127.0.0.1");
    let files = vec![RouteFile::new(DataKind::Config, "page", "<p>Back at noon")];
    setup.update(Routing { files, ..routing }, &WORKING);
    assert_has(&setup.ask("GET /", "").await, "Back at noon");
    assert_eq!(status(&setup.ask("GET /", "X-Forwarded-For: 10.0.0.1\n").await), "200");
}

#[tokio::test]
async fn a_response_to_head_has_a_length_but_no_body() {
    let setup = Setup::with_tasks("", &[]).await;
    setup.route("closed", ",maintenance", &[]);

    for url in ["http://web/", "http://closed/", "http://unknown/"] {
        let get = setup.ask_http2(Request::get(url)).await;
        let head = setup.ask_http2(Request::head(url)).await;

        assert_eq!(head.headers()["content-length"], get.headers()["content-length"]);
        assert_eq!(head.collect().await.unwrap().to_bytes(), "", "{url}");
    }
    assert!(setup.ask("HEAD /", "").await.ends_with("\r\n\r\n"));
}
