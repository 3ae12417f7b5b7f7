//! The properties of the readers of `x-swarmd` sections and Traefik's labels. See `docs/internals/testing.md`.

use std::collections::BTreeMap;

use fuzz_target::{Target, texts};
use proto::model::{Policy, Route, Tls};
use proto::wire;

use crate::{extension, traefik};

pub const TARGETS: &[Target] = &[
    Target { name: "x-swarmd", seeds: || texts(&[PROJECT]), check: settings },
    Target { name: "traefik-labels", seeds: || texts(&[LABELS]), check: labels },
];

const PROJECT: &str = "
services:
  a:
    image: a
    volumes: [data:/data]
    ports: [{target: 80, x-swarmd: {allow: [10.0.0.0/8]}}]
    x-swarmd:
      routes:
        - a.test/b:80,sticky,timeout=9s *.c.lan:1,tls=secret:s,trust=::1
        - d:1,forward-auth=http://a:9/b?c,auth-header=E-*,rate-limit=5/2m,burst=9,max-body=1k,hsts=2d
        - e,redirect=https://d/f,maintenance=config:g,\"response-header=H:i, j\"
        - {route: 'f:1', allow: ['::1'], task-tls: insecure, request-header: {A: b c, D: null}}
      allow-from: [api:80, stack=shop:1-9/udp, '[fd00::/64]']
      allow-egress: []
      replicas: 1..3
      scale-on: cpu=70%
      at-most-one: true
networks: {default: {x-swarmd: {policy: deny}}}
volumes:
  data:
    x-swarmd: {standby: 1, every: 9s, failover: auto, max-age: 1m, before-copy: 'a:sync', rate-limit: 1m}
x-swarmd: {checkpoint: true, backup-schedule: '@daily', backup-keep: daily=7}
";

/// The routes and rules that a project may have reach the managers unchanged.
fn settings(input: &[u8]) -> Option<()> {
    let files = BTreeMap::from([("/shop/compose.yaml", str::from_utf8(input).ok()?)]);
    let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };
    let mut project = compose::load(&options, &files, &mut |_| {}).ok()?;
    extension::check_settings(&mut project, &mut |_| {}).ok()?;

    for (_, service) in project.root().entries("services") {
        let (settings, _) = extension::of_service(service).expect("the project was checked");
        for route in settings.spec.routes {
            let text = route.to_string();
            assert_eq!(Route::split_list(&text), [text.as_str()]);
            assert_eq!(text.parse::<Route>().as_ref(), Ok(&route));
            assert_eq!(Route::try_from(wire::RouteSpec::from(&route)), Ok(route));
        }
        for policy in [settings.spec.inbound, settings.task.egress] {
            assert_eq!(Policy::try_from(Option::<wire::Policy>::from(&policy)), Ok(policy));
        }
    }
    Some(())
}

const LABELS: &str = r"routers.a.rule=(Host(`a.org`, `www.a.org`) || Host(`b.org`) && PathPrefix(`/x`)) && ClientIP(`::1`)
routers.b.rule=Host(`c.org`) && !Path(`/y`)
middlewares.more.chain.middlewares=safe,www
middlewares.safe.headers.customResponseHeaders.X-A=b, c
middlewares.www.redirectregex.regex=^https://www\.(.*)
middlewares.www.redirectregex.replacement=https://$$1
services.a.loadbalancer.server.port=80";

/// Whatever else the labels say, a router with a login gets only HTTPS routes with that login.
fn labels(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?.to_lowercase();
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let mut labels =
        BTreeMap::from_iter(pairs.map(|(key, value)| (format!("traefik.http.{}", key.trim()), value)));

    labels.insert("traefik.http.middlewares.login.basicauth.users".into(), "a:b");
    for router in labels.clone().keys().filter_map(|key| key.strip_suffix(".rule")) {
        labels.insert(format!("{router}.middlewares"), "more,login");
    }

    let file = serde_json::json!({ "services": { "a": { "image": "a", "labels": labels } } });
    let files = BTreeMap::from([("/shop/compose.yaml", file.to_string())]);
    let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };
    let project = compose::load(&options, &files, &mut |_| {}).ok()?;

    let routes = traefik::convert(&project, traefik::Setup::default()).remove("a")?.routes;
    for route in &routes {
        assert!(route.tls != Tls::None && route.access.basic_auth.is_some(), "{route}");
        assert_eq!(route.to_string().parse::<Route>().as_ref(), Ok(route));
    }
    (!routes.is_empty()).then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
