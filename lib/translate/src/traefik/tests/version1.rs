use serde_json::json;

use super::{assert_refused, assert_routes, load};
use crate::traefik::{Conversion, Setup, convert};

/// The labels are separated by spaces. `other` is a second service, with the path `/other` of `b.org`.
fn conversion_of(service: &str, labels: &str, arguments: &str) -> Conversion {
    let mut web = json!({ "traefik.frontend.rule": "Host:a.org", "traefik.port": "80" });
    for (key, value) in labels.split(' ').filter_map(|label| label.split_once('=')) {
        web[format!("traefik.{key}")] = value.into();
    }

    let other = json!(["traefik.frontend.rule=Host: b.org; PathPrefix: /other", "traefik.port=80"]);
    let project = json!({ "services": {
        "web": { "image": "web", "labels": web },
        "other": { "image": "web", "labels": other },
        "proxy": { "image": "traefik:1.7", "command": format!("--docker {arguments}") },
    } });
    let project = load(&[("/shop/compose.yaml", project.to_string())].into());
    convert(&project, Setup::default()).remove(service).unwrap()
}

#[test]
fn frontends_become_routes() {
    for (labels, expected) in [
        ("backend=web tags=public frontend.passHostHeader=true", "a.org:80"),
        ("frontend.entryPoints=http,https frontend.redirect.entryPoint=https", "a.org:80"),
        ("frontend.rule=Host:a.org,c.org;", "a.org:80 c.org:80"),
        ("frontend.rule=Host:a.org;PathPrefixStrip:/x", "a.org/x:80,strip-prefix"),
        ("frontend.auth.basic=a:b", "a.org:80,basic-auth=secret:web"),
        ("frontend.auth.basic.users=a:b", "a.org:80,basic-auth=secret:web"),
        ("frontend.auth.forward.address=http://auth:9091/v", "a.org:80,forward-auth=http://auth:9091/v"),
        ("frontend.whitelistSourceRange=::1", "a.org:80,allow=::1"),
        ("frontend.whitelistSourceRange=::/0 frontend.whiteList.sourceRange=::1", "a.org:80,allow=::1"),
        ("frontend.headers.customRequestHeaders=A:1||B:", "a.org:80,request-header=A:1,request-header=-B"),
        ("backend.loadbalancer.stickiness=true", "a.org:80,sticky"),
    ] {
        assert_routes(&conversion_of("web", labels, ""), expected);
    }
}

#[test]
fn a_frontend_that_would_become_weaker_is_left_out() {
    for (labels, reason) in [
        ("frontend.auth.digest.users=a:b:c", "digest"),
        ("frontend.auth.basic=a:b frontend.auth.headerField=User", "headerfield"),
        ("frontend.rule=Host:a.org;Method:GET", "has Method"),
        ("frontend.rule=Host:a.org;AddPrefix:/public", "has AddPrefix"),
        ("frontend.entryPoints=vpn", "entry point vpn"),
        ("backend.maxconn.amount=1", "maxconn"),
        ("tags=internal", "may be private"),
        ("docker.frontend.auth.basic=a:b", "segments"),
        ("http.routers.a.rule=Host(`a.org`)", "frontend.rule"),
    ] {
        assert_refused(&conversion_of("web", labels, ""), reason);
    }
}

#[test]
fn the_protections_of_entry_points_are_noticed() {
    let behind = |settings: &str| {
        let arguments =
            format!("--entryPoints='Name:https {settings}' --entryPoints='Name:http Address::80'");
        conversion_of("web", "frontend.entryPoints=https", &arguments)
    };

    assert_routes(&behind("Address::443 TLS"), "a.org:80");
    assert_refused(&behind("Address:10.8.0.1:443"), "only on 10.8.0.1");
    assert_refused(&behind("Auth.Basic.Users:a:b"), "setting auth");
    assert_refused(&behind("WhiteList.SourceRange:::1"), "setting whitelist");
    assert_refused(&behind("TLS CA:clients.pem"), "setting ca");
    assert_refused(&conversion_of("web", "", "--defaultEntryPoints=vpn"), "entry point vpn");
}

#[test]
fn a_route_takes_no_requests_from_another_frontend() {
    let beside = |labels: &str| conversion_of("other", labels, "");

    assert_routes(&beside("frontend.rule=Host:b.org"), "b.org/other:80");
    assert_refused(&beside("frontend.rule=Host:b.org frontend.priority=99"), "longer path");
    assert_refused(&beside("admin.frontend.rule=Host:b.org"), "from router admin-web");
}
