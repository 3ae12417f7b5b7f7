use serde_json::{Value, json};

use super::{assert_refused, assert_routes, converted, load};
use crate::traefik::{Conversion, Setup, convert};

const RULE: &str = "traefik.http.routers.a.rule=Host(`a.org`)";

/// Converts a service with one further setting. Its image exposes two ports.
fn with_setting(key: &str, value: Value) -> Conversion {
    let mut web = json!({ "image": "web", "labels": [RULE] });
    web[key] = value;
    let file = json!({ "services": { "web": web } }).to_string();

    let mut setup = Setup::default();
    setup.add_image("web", vec!["10000/tcp".into(), "8080/tcp".into()]);
    convert(&load(&[("/shop/compose.yaml", file)].into()), setup).remove("web").unwrap()
}

#[test]
fn a_container_without_a_port_label_gets_its_lowest_port() {
    for (key, value, expected) in [
        ("expose", json!(["9000"]), "a.org:8080"),
        ("expose", json!(["81-83"]), "a.org:81"),
        ("ports", json!(["80:3000"]), "a.org:3000"),
        ("labels", json!([RULE, "traefik.http.services.a.loadbalancer.server.port=9000"]), "a.org:9000"),
    ] {
        assert_routes(&with_setting(key, value), expected);
    }
}

#[test]
fn an_image_supplies_no_port_that_traefik_would_not_see() {
    for (key, value) in
        [("image", json!("other")), ("network_mode", json!("host")), ("deploy", json!({ "labels": [RULE] }))]
    {
        assert_refused(&with_setting(key, value), "port is unknown");
    }
}

#[test]
fn a_router_that_redirects_every_request_needs_no_port() {
    let redirect = "m.redirectregex.regex=^https://a.org/(.*); m.redirectregex.replacement=https://b.org/$1";

    for (backend, reason) in [("s.server.port=", "port is unknown"), ("r.a.service=noop@internal", "blocks")]
    {
        let labels = format!("{redirect}; {backend}");
        assert_routes(&converted(&labels, ""), "a.org,redirect=https://b.org,redirect-status=307");
        assert_refused(&converted(&format!("{labels}; r.a.rule=Host(`a.org`, `c.org`)"), ""), reason);
    }
}
