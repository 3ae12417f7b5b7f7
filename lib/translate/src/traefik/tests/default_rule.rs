use super::{assert_refused, assert_routes, converted};
use crate::traefik::Conversion;

fn under(pipeline: &str, labels: &str) -> Conversion {
    let file = format!("providers.docker.defaultRule: 'Host(`{{{{ {pipeline} }}}}.a.org`)'");
    converted(&format!("enable=true; {labels}"), &file)
}

#[test]
fn a_router_without_a_rule_gets_the_providers() {
    for (pipeline, expected) in [
        ("normalize .Name", "web-shop.a.org:80"),
        (r#".Name | trimSuffix "-shop""#, "web.a.org:80"),
        (r#"index .Labels "com.docker.compose.service""#, "web.a.org:80"),
        (r#"index .Labels "site" | default "www""#, "www.a.org:80"),
    ] {
        assert_routes(&under(pipeline, "r.a.rule="), expected);
    }

    assert_routes(&under(".Name", ""), "a.org:80");
    assert_refused(&under("sha1sum .Name", "r.a.rule="), "no rule");
}
