use super::{assert_refused, assert_routes, converted};
use crate::traefik::Conversion;

fn rewriting(kind: &str, regex: &str, replacement: &str) -> Conversion {
    let rule = "r.a.rule=Host(`a.org`, `www.a.org`)";
    converted(&format!("m.{kind}.regex={regex}; m.{kind}.replacement={replacement}; {rule}"), "")
}

fn redirecting(regex: &str, replacement: &str) -> Conversion {
    rewriting("redirectregex", regex, replacement)
}

#[test]
fn no_name_is_redirected_to_itself() {
    let to_www = "a.org,redirect=https://www.a.org,redirect-status=307 www.a.org:80";
    let from_www = "a.org:80 www.a.org,redirect=https://a.org,redirect-status=307";

    assert_routes(&redirecting(r"^https?://(?:www\.)?(.+)", "https://www.${1}"), to_www);
    assert_routes(&redirecting(r"^https?://(?:www\.)?(.+)", "https://${1}"), from_www);
    assert_routes(&redirecting(r"^https://(www\.)?a\.org/(.*)", "https://a.org/${2}"), from_www);
    assert_refused(&redirecting(r"^https://(www\.)?a\.org/(.*)", "https://a.org/${1}"), "usual redirects");
}

#[test]
fn a_replaced_path_for_discovery_becomes_a_redirect() {
    let conversion = rewriting("replacepathregex", "^/.well-known/ca(l|rd)dav", "/dav/");
    let redirects = conversion.routes.iter().filter(|route| route.redirect.is_some());
    assert_eq!(redirects.count(), 4, "{conversion:?}");

    assert_refused(&rewriting("replacepathregex", "^/admin(.*)", "/404"), "rewrite no paths");
}

#[test]
fn only_a_redirect_that_hides_nothing_is_dropped() {
    for (regex, replacement, note) in [
        (r"(^.*\/app$)", "$1/", "final slash"),
        ("^(.*)/app$", "${1}/app/", "final slash"),
        ("^https://([^/]+)/$", "https://$1/app", "start page"),
        (r"^https?://a\.org/?$", "https://a.org/app", "start page"),
        ("^http://(.*)", "https://$1", ""),
    ] {
        let conversion = redirecting(regex, replacement);
        assert_routes(&conversion, "a.org:80 www.a.org:80");
        assert!(String::from_iter(conversion.notes).contains(note), "{regex}");
    }

    for (regex, replacement) in [
        ("^https://a.org/admin$", "https://a.org/"),
        ("^https://(.*)/admin/.*$", "https://$1/"),
        ("^https://(.*)/$", "https://$1/login"),
        ("^(.*)/admin(.*)$", "$1/"),
        ("^https://a.org/", "https://a.org/closed"),
    ] {
        assert_refused(&redirecting(regex, replacement), "usual redirects");
    }
}
