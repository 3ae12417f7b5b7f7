//! Rewrites the labels and arguments of Traefik 1 into the form of later versions.
//!
//! A label without a counterpart keeps its key. No router accepts that key, so the service is left out.

use super::values::Values;

const RULE: &str = "frontend.rule";
const STRIPPING_MATCHER: &str = "PathPrefixStrip";

const LOAD_BALANCER: [(&str, &str); 6] = [
    ("port", "server.port"),
    ("protocol", "server.scheme"),
    ("frontend.passhostheader", "passhostheader"),
    ("backend.healthcheck", "healthcheck"),
    ("backend.loadbalancer.sticky", "sticky"),
    ("backend.loadbalancer.stickiness", "sticky.cookie"),
];

/// The newer spelling of the list of addresses overrides the older one.
const MIDDLEWARES: [(&str, &str); 6] = [
    ("frontend.auth.basic", "basicauth"),
    ("frontend.auth.forward", "forwardauth"),
    ("frontend.whitelistsourcerange", "ipwhitelist.sourcerange"),
    ("frontend.whitelist", "ipwhitelist"),
    ("frontend.headers", "headers"),
    ("frontend.redirect.entrypoint", "redirectscheme.scheme"),
];

/// These only name the backend, or tune what a route does by itself.
const IMPLIED: [&str; 4] =
    ["backend", "backend.loadbalancer.method", "backend.loadbalancer.swarm", "frontend.redirect.permanent"];

const ENTRY_POINT_PROTECTIONS: [&str; 6] =
    ["auth", "whitelist", "whitelistsourcerange", "ca", "tls.clientca", "tls.clientcafiles"];

/// Names the router and its middleware after the service. Labels for later versions stay as they are.
pub(super) fn upgrade(service: &str, labels: Values) -> Values {
    let rules = Vec::from_iter(labels.iter().filter_map(|(key, rule)| Some((key.strip_suffix(RULE)?, rule))));
    if rules.is_empty() || labels.enables("http.routers") {
        return labels;
    }

    let name = service.to_lowercase().replace('.', "-");
    let mut upgraded = Values::default();
    upgraded.extend(labels.iter().filter(|(key, _)| *key != RULE && !IMPLIED.contains(key)));

    // A service with segments, as in `admin.frontend.rule`, is left out. Their routers still guard their host names.
    if labels.iter().any(|(key, _)| matches!(key.split('.').nth(1), Some("frontend" | "port"))) {
        upgraded.set("segments", "true");
    }
    for (segment, rule) in rules {
        let router = format!("http.routers.{}{name}", segment.replace('.', "-"));
        upgraded.set(&format!("{router}.rule"), &upgrade_rule(rule));
        upgraded.set(&format!("{router}.priority"), &rule.len().to_string());
    }

    if let Some(rule) = labels.get(RULE) {
        move_settings(&mut upgraded, &name);
        move_middlewares(&mut upgraded, &name, rule);
    }
    upgraded
}

fn move_settings(labels: &mut Values, name: &str) {
    labels.rename("tags", "constraint-label");
    labels.rename("frontend.entrypoints", &format!("http.routers.{name}.entrypoints"));
    if let Some(priority) = labels.remove("frontend.priority").filter(|priority| priority != "0") {
        labels.set(&format!("http.routers.{name}.priority"), &priority);
    }

    for (old, new) in LOAD_BALANCER {
        labels.rename(old, &format!("http.services.{name}.loadbalancer.{new}"));
    }
}

fn move_middlewares(labels: &mut Values, name: &str, rule: &str) {
    for key in ["frontend.headers.customrequestheaders", "frontend.headers.customresponseheaders"] {
        let list = labels.remove(key).unwrap_or_default();
        for (header, value) in list.split("||").filter_map(|pair| pair.split_once(':')) {
            labels.set(&format!("{key}.{}", header.trim()), value);
        }
    }
    for (old, new) in MIDDLEWARES {
        labels.rename(old, &format!("http.middlewares.{name}.{new}"));
    }

    let mut used = Vec::new();
    if let Some((_, prefixes)) = conditions(rule).find(|(matcher, _)| *matcher == STRIPPING_MATCHER) {
        labels.set(&format!("http.middlewares.{name}-strip.stripprefix.prefixes"), prefixes);
        used.push(format!("{name}-strip"));
    }
    if labels.enables(&format!("http.middlewares.{name}")) {
        used.push(name.to_owned());
    }
    labels.set(&format!("http.routers.{name}.middlewares"), &used.join(","));
}

/// In `Host:a.org,b.org;PathPrefix:/x`, each condition must match with one of its arguments.
fn upgrade_rule(rule: &str) -> String {
    let calls = conditions(rule).map(|(matcher, arguments)| {
        let matcher = if matcher == STRIPPING_MATCHER { "PathPrefix" } else { matcher };
        let quoted = Vec::from_iter(fields(arguments, ',').map(|argument| format!("`{argument}`")));
        format!("{matcher}({})", quoted.join(","))
    });
    Vec::from_iter(calls).join(" && ")
}

fn conditions(rule: &str) -> impl Iterator<Item = (&str, &str)> {
    fields(rule, ';').map(name_and_value)
}

fn fields(text: &str, separator: char) -> impl Iterator<Item = &str> {
    text.split(separator).map(str::trim).filter(|field| !field.is_empty())
}

fn name_and_value(field: &str) -> (&str, &str) {
    let (name, value) = field.split_once(':').unwrap_or((field, ""));
    (name.trim(), value)
}

/// Reads an argument such as `--entrypoints='Name:https Address::443 TLS'`.
pub(super) fn add_entry_point(settings: &mut Values, argument: &str) {
    let mut entry_point = Values::default();
    entry_point.extend(argument.split_whitespace().map(name_and_value));

    let name = entry_point.get("name").unwrap_or_default();
    for (key, value) in entry_point.iter() {
        settings.set(&format!("entrypoints.{name}.{}", key.replace('_', ".")), value);
    }
}

/// Refuses an entry point that keeps clients out by itself, as later versions do with middlewares and TLS options.
pub(super) fn check_entry_point(name: &str, settings: &Values) -> Result<(), String> {
    match ENTRY_POINT_PROTECTIONS.into_iter().find(|key| !settings.section(key).is_empty()) {
        Some(key) => Err(format!("the entry point {name} has the setting {key}, which is not converted")),
        None => Ok(()),
    }
}
