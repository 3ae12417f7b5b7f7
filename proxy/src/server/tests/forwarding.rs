//! What a task learns about the client.

use super::setup::{Setup, assert_has};
use super::tasks::WORKING;

#[tokio::test]
async fn only_a_trusted_client_sets_forwarding_headers() {
    let setup = Setup::new("").await;
    let forged = "X-Forwarded-For: forged\nX_Real.IP: forged\nForwarded: forged\n\
                  X-Forwarded-Proto: https\nHop: forged\nConnection: hop, x-real-ip\n";
    let answer = setup.ask("GET /", &format!("{forged}Cookie: a=1\nCookie: b=2\n")).await;
    assert!(!answer.contains("forged") && !answer.contains("https"), "{answer}");
    for header in
        ["x-forwarded-for: 127.0.0.1", "x-real-ip: 127.0.0.1", "x-forwarded-host: web", "cookie: a=1; b=2"]
    {
        assert_has(&answer, header);
    }
    setup.route("web", ",trust=127.0.0.0/8", &WORKING);
    let answer = setup.ask("GET /", forged).await;
    assert_has(&answer, "x-forwarded-for: forged, 127.0.0.1");
    assert_has(&answer, "x-forwarded-proto: https");
}

#[tokio::test]
async fn the_client_is_the_last_untrusted_hop() {
    let setup = Setup::new(",trust=127.0.0.1,trust=198.51.100.0/24").await;
    for (hops, client) in [
        ("10.0.0.1, 192.0.2.1, 198.51.100.7", "192.0.2.1"),
        ("10.0.0.1\nX-Forwarded-For: 192.0.2.1:4711", "192.0.2.1"),
        ("[2001:db8::1]:4711, ::ffff:198.51.100.7", "2001:db8::1"),
        ("198.51.100.8, 198.51.100.7", "198.51.100.8"),
        ("10.0.0.1, unknown", "0.0.0.0"),
        ("", "127.0.0.1"),
    ] {
        let answer = setup.ask("GET /", &format!("X-Forwarded-For: {hops}\n")).await;
        assert_has(&answer, &format!("x-real-ip: {client}"));
    }
}

#[tokio::test]
async fn a_visitor_cannot_forge_links_through_a_trusted_cdn() {
    let setup = Setup::new(",trust=127.0.0.1,trust-header=X-Forwarded-Port").await;
    let sent = "X-Forwarded-Host: forged\nX-Forwarded-Prefix: /forged\nX-Forwarded-Port: 8443\n";

    let answer = setup.ask("GET /", sent).await;
    assert!(!answer.contains("forged") && answer.contains("x-forwarded-port: 8443"), "{answer}");

    let as_subrequest = setup.ask("GET /", &format!("{sent}Swarm-Forward-Auth: 1\n")).await;
    assert_has(&as_subrequest, "403 Forbidden");
}

#[tokio::test]
async fn the_trusted_headers_of_a_load_balancer_are_kept() {
    let setup = Setup::new(",trust=127.0.0.1,trust-header=X-Forwarded-*").await;
    let kept = "x-forwarded-host: shop.test\nx-forwarded-port: 8443\nx-forwarded-user: ann\n";

    let answer = setup.ask("GET /", &format!("{kept}X-Forwarded_User: forged\nProxy: forged\n")).await;

    kept.lines().for_each(|header| assert_has(&answer, header));
    assert!(!answer.contains("forged"), "{answer}");
}
