//! Reads the simple forms of Traefik's labels: rules of `Host` and `PathPrefix`, a port, sticky cookies and two middlewares.
//!
//! Invariant: nothing is offered if a label is not understood, since it may be the one that asks for a password.

use std::collections::BTreeMap;

use proto::model::{Route, Tls};

/// The labels without `traefik.`, with keys in lower case.
struct Labels(BTreeMap<String, String>);

pub(super) fn routes(labels: impl Iterator<Item = (String, String)>) -> Option<Vec<Route>> {
    let own =
        |(key, value): (String, String)| Some((key.to_lowercase().strip_prefix("traefik.")?.into(), value));
    let labels = Labels(labels.filter_map(own).collect());
    let ports = labels.0.keys().filter(|key| key.ends_with(".server.port")).count();
    if ports != 1 || !labels.0.iter().all(|(key, value)| is_understood(key, value)) {
        return None;
    }
    let routers = labels.0.keys().filter_map(|key| key.strip_suffix(".rule"));
    let mut routes = routers.map(|router| labels.of_router(router)).collect::<Option<Vec<_>>>()?.concat();
    // A second router without TLS only redirects, which a route does anyway.
    routes.sort_by_key(|route| (route.location(), route.tls == Tls::None));
    routes.dedup_by_key(|route| route.location());
    (!routes.is_empty()).then_some(routes)
}

fn is_understood(key: &str, value: &str) -> bool {
    match Vec::from_iter(key.split('.'))[..] {
        ["enable"] => value.eq_ignore_ascii_case("true"),
        ["http", "routers", _, "service"] => !value.contains('@'),
        ["docker" | "swarm" | "constraint-label", ..]
        | ["http", "routers", _, "rule" | "entrypoints" | "middlewares" | "tls"]
        | ["http", "routers", _, "tls", "certresolver"]
        | ["http", "services", _, "loadbalancer", "server", "port"]
        | ["http", "services", _, "loadbalancer", "sticky", ..]
        | ["http", "middlewares", _, "redirectscheme" | "stripprefix", _] => true,
        _ => false,
    }
}

impl Labels {
    /// The value of the first key that contains `part`, unless that switches something off.
    fn find(&self, part: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(key, _)| key.contains(part))
            .map(|(_, value)| value.as_str())
            .filter(|value| *value != "false")
    }

    fn of_router(&self, router: &str) -> Option<Vec<Route>> {
        let setting = |name: &str| self.find(&format!("{router}.{name}"));
        let (hosts, path) = parse_rule(setting("rule")?)?;
        let mut rest = format!("{path}:{}", self.find(".server.port")?);
        for name in setting("middlewares").into_iter().flat_map(|names| names.split(',')) {
            let name = name.trim().split('@').next()?.to_lowercase();
            let middleware = |kind: &str| self.find(&format!("middlewares.{name}.{kind}"));
            if middleware("stripprefix.prefixes") == Some(&path) {
                rest += ",strip-prefix";
            } else {
                middleware("redirectscheme.scheme")?;
            }
        }
        let is_secure = |names: &str| names.contains("secure") || names.contains("https");
        if setting("tls").is_none() && !setting("entrypoints").is_some_and(is_secure) {
            rest += ",tls=none";
        }
        rest += self.find(".sticky").map_or("", |_| ",sticky");
        hosts.iter().map(|host| format!("{host}{rest}").parse().ok()).collect()
    }
}

/// Returns the host names and the path.
fn parse_rule(rule: &str) -> Option<(Vec<String>, String)> {
    let rule = rule.replace(|c: char| c.is_whitespace() || c == '`' || c == '"', "");
    let argument = |call: &str, name: &str| {
        Some(call.strip_prefix(name)?.strip_prefix('(')?.strip_suffix(')')?.to_owned())
    };
    let (hosts, path) = match rule.split_once("&&") {
        Some((hosts, path)) if !hosts.contains("||") => (hosts, argument(path, "PathPrefix")?),
        Some((hosts, path)) => (hosts.strip_prefix('(')?.strip_suffix(')')?, argument(path, "PathPrefix")?),
        None => (rule.as_str(), String::new()),
    };
    let hosts = hosts.split("||").map(|call| argument(call, "Host")).collect::<Option<Vec<_>>>()?;
    Some((hosts.join(",").split(',').map(Into::into).collect(), path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offered(labels: &[&str]) -> Option<String> {
        let labels = labels
            .iter()
            .chain(&["services.a.loadBalancer.server.port=80"])
            .filter_map(|label| label.split_once('='));
        let routes = routes(labels.map(|(key, value)| (format!("traefik.http.{key}"), value.into())))?;
        Some(Vec::from_iter(routes.iter().map(Route::to_string)).join(" "))
    }

    #[test]
    fn simple_labels_become_routes() {
        assert_eq!(
            offered(&["routers.a.rule=Host(`a.org`, `b.org`)"]).unwrap(),
            "a.org:80,tls=none b.org:80,tls=none"
        );
        let labels = [
            "routers.a.rule=(Host(`a.org`) || Host(`b.org`)) && PathPrefix(`/api`)",
            "routers.a.tls.certresolver=le",
            "routers.a.middlewares=cut",
            "middlewares.cut.stripprefix.prefixes=/api",
        ];
        assert_eq!(offered(&labels).unwrap(), "a.org/api:80,strip-prefix b.org/api:80,strip-prefix");
    }

    #[test]
    fn nothing_is_offered_that_would_open_more() {
        assert_eq!(offered(&["routers.a.rule=Host(`a.org`)", "routers.a.middlewares=login@file"]), None);
        assert_eq!(offered(&["routers.a.rule=Host(`a.org`) && ClientIP(`10.0.0.1`)"]), None);
    }
}
