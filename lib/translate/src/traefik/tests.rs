mod cors;
mod default_rule;
mod port;
mod redirect;
mod version1;

use std::path::Path;

use serde_json::json;

use super::*;

fn load(files: &BTreeMap<&str, String>) -> Project {
    let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };
    compose::load(&options, files, &mut |_| {}).unwrap()
}

/// The labels are separated by `; `, and override the defaults of router `a`. `r.` abbreviates the routers, `s.` the
/// service, and `m.` a middleware of `a`.
fn files(labels: &str) -> BTreeMap<&'static str, String> {
    let uses = if labels.starts_with("m.") { "m" } else { "" };
    let labels = format!("r.a.rule=Host(`a.org`); s.server.port=80; r.a.middlewares={uses}; {labels}");

    let pairs = labels.split("; ").filter_map(|label| label.split_once('=')).map(|(key, value)| {
        let key = match key.split_once('.') {
            Some(("r", rest)) => format!("http.routers.{rest}"),
            Some(("s", rest)) => format!("http.services.a.loadBalancer.{rest}"),
            Some(("m", rest)) => format!("http.middlewares.m.{rest}"),
            _ => key.into(),
        };
        (format!("traefik.{key}"), value.replace('$', "$$"))
    });
    let project = json!({ "services": { "web": { "image": "web", "labels": BTreeMap::from_iter(pairs) } } });
    [("/shop/compose.yaml", project.to_string())].into()
}

fn converted(labels: &str, traefik_yaml: &str) -> Conversion {
    let mut setup = Setup::default();
    setup.add_file(compose::load_flat(Path::new("/t"), &BTreeMap::from([("/t", traefik_yaml)])).unwrap());
    convert(&load(&files(labels)), setup).remove("web").unwrap()
}

#[track_caller]
fn assert_routes(conversion: &Conversion, expected: &str) {
    let routes = Vec::from_iter(conversion.routes.iter().map(ToString::to_string));
    assert_eq!(routes.join(" "), expected, "{:?}", conversion.left_out);
}

#[track_caller]
fn assert_refused(conversion: &Conversion, reason: &str) {
    assert_routes(conversion, "");
    assert!(conversion.left_out.concat().contains(reason), "no {reason:?} in {:?}", conversion.left_out);
}

#[test]
fn routers_become_https_routes() {
    for (labels, expected) in [
        ("", "a.org:80"),
        ("r.a.entrypoints=web", "a.org:80"),
        ("r.a.rule=host(`A.org`, \"b.org\"); s.sticky.cookie=true", "a.org:80,sticky b.org:80,sticky"),
        ("r.a.rule=Host(`a.org`) || PathPrefix(`/x`) && Host(`b.org`)", "a.org:80 b.org/x:80"),
        ("r.a.rule=Host(`a.org`) && (ClientIP(`::1`) || ClientIP(`::2`))", "a.org:80,allow=::1,allow=::2"),
        ("r.b.rule=Host(`a.org`); r.b.entrypoints=http; r.b.middlewares=redirect@file", "a.org:80"),
        ("s.server.scheme=https", "a.org:80,task-tls"),
        ("r.a.entrypoints=vpn,websecure", "a.org:80"),
        (
            "r.a.rule=HostRegexp(`{name:[a-z0-9-]+}.a.test`) || HostRegexp(`^b\\.org$`)",
            "*.a.test:80 b.org:80",
        ),
        ("r.a.rule=HostRegexp(`^.+\\.a\\.test$`) || Host(`*.b.test`)", "*.a.test:80 *.b.test:80"),
        (
            "tcp.routers.t.rule=HostSNI(`b.org`); tcp.routers.t.tls.passthrough=true; \
             tcp.services.t.loadbalancer.server.port=443",
            "a.org:80 b.org:443,tls=passthrough",
        ),
    ] {
        assert_routes(&converted(labels, ""), expected);
    }
}

#[test]
fn middlewares_become_options() {
    for (labels, expected) in [
        ("m.basicAuth.users=a:$apr1$x", "a.org:80,basic-auth=secret:m"),
        (
            "m.forwardauth.address=http://auth:9091/v; m.forwardauth.authResponseHeaders=User, Mail",
            "a.org:80,forward-auth=http://auth:9091/v,auth-header=User,auth-header=Mail",
        ),
        ("m.ipwhitelist.sourcerange=10.0.0.0/8, ::1", "a.org:80,allow=10.0.0.0/8,allow=::1"),
        ("m.ratelimit.average=6; m.ratelimit.period=60", "a.org:80,rate-limit=6/m,burst=1"),
        ("m.buffering.maxRequestBodyBytes=1048576", "a.org:80,max-body=1MiB"),
        ("m.headers.sslRedirect=true; m.headers.hostsProxyHeaders=X-Forwarded-Host", "a.org:80"),
        (
            "m.headers.stsSeconds=9; m.headers.referrerPolicy=a; r.a.middlewares=m,n; \
             http.middlewares.n.headers.stsSeconds=5; http.middlewares.n.headers.referrerPolicy=b",
            "a.org:80,response-header=Referrer-Policy:a,hsts=9s",
        ),
        (
            "m.headers.customFrameOptionsValue=SAMEORIGIN; m.headers.customResponseHeaders.X-Frame-Options=DENY",
            "a.org:80,response-header=X-Frame-Options:DENY",
        ),
        ("m.compress=true", "a.org:80,compress"),
    ] {
        assert_routes(&converted(labels, ""), expected);
    }
}

#[test]
fn middlewares_combine_with_each_other_and_with_the_rule() {
    for (labels, expected) in [
        ("m.ratelimit.average=6; m.ratelimit.burst=6; r.a.middlewares=m,m@docker", "a.org:80,rate-limit=6/s"),
        (
            "m.ipallowlist.sourcerange=10.0.0.0/8,::1; r.a.rule=Host(`a.org`) && ClientIP(`10.1.0.0/16`)",
            "a.org:80,allow=10.1.0.0/16",
        ),
        (
            "m.forwardauth.address=http://auth:9091/v; m.forwardauth.authResponseHeadersRegex=^X-Auth-",
            "a.org:80,forward-auth=http://auth:9091/v,auth-header=X-Auth-*",
        ),
        ("m.headers.allowedHosts=A.org; m.headers.customRequestHeaders.Upgrade=websocket", "a.org:80"),
        (
            "m.headers.customRequestHeaders.A=1; r.a.middlewares=m,n; \
             http.middlewares.n.headers.customRequestHeaders.A=2\n3",
            "a.org:80,\"request-header=A:2 3\"",
        ),
        (
            "m.stripprefixregex.regex=^/x; r.a.rule=Host(`a.org`) && PathPrefix(`/x`)",
            "a.org/x:80,strip-prefix",
        ),
        ("m.headers.stsSeconds=31536000; m.headers.stsPreload=true", "a.org:80,hsts,hsts-preload"),
        (
            "m.headers.frameDeny=true; m.headers.customRequestHeaders.X-User=",
            "a.org:80,request-header=-X-User,response-header=X-Frame-Options:DENY",
        ),
        (
            "m.stripprefix.prefixes=/v,/x; r.a.rule=Host(`a.org`) && PathPrefix(`/x`)",
            "a.org/x:80,strip-prefix",
        ),
        (
            "m.redirectregex.regex=^https?://www\\.(.+); m.redirectregex.replacement=https://${1}; \
             r.a.rule=Host(`a.org`, `www.a.org`)",
            "a.org:80 www.a.org,redirect=https://a.org,redirect-status=307",
        ),
        (
            "m.redirectregex.regex=https://(.*)/.well-known/(card|cal)dav; m.redirectregex.permanent=true; \
             m.redirectregex.replacement=https://$1/dav/",
            "a.org:80 a.org/.well-known/caldav,redirect=/dav/ a.org/.well-known/carddav,redirect=/dav/",
        ),
    ] {
        assert_routes(&converted(labels, ""), expected);
    }
}

#[test]
fn a_router_that_would_become_weaker_is_left_out_with_its_reason() {
    for (labels, reason) in [
        ("r.a.entrypoints=vpn", "entry point vpn"),
        ("m.compress=true; r.a.middlewares=m@file", "defined elsewhere"),
        ("r.a.middleware=login", "nothing like middleware"),
        ("r.a.tls.options=mutual@file", "client certificates"),
        ("r.a.rule=Host(`a.org`) && !PathPrefix(`/admin`)", "negation"),
        ("r.a.rule=Host(`a.org`) && Path(`/hook`)", "has Path"),
        ("m.plugin.crowdsec.enabled=true", "plugin"),
        ("m.basicauth.users=a:b; m.basicauth.headerField=User", "headerfield"),
        ("m.ipallowlist.sourcerange=", "empty"),
        ("m.ipallowlist.sourcerange=::1; m.ipallowlist.ipstrategy.depth=2", "ipstrategy"),
        ("m.ipallowlist.sourcerange=::1; r.a.rule=Host(`a.org`) && ClientIP(`::2`)", "all of its lists"),
        ("m.headers.allowedHosts=b.org", "does not name a.org"),
        ("m.headers.sslHost=b.org; m.headers.sslForceHost=true", "does not name a.org"),
        ("r.a.entrypoints=web,vpn", "entry point vpn"),
        ("r.a.rule=HostRegexp(`{name:(a|b)}.a.org`)", "has HostRegexp"),
        ("r.a.rule=HostRegexp(`^[0-9]+\\.a\\.org$`)", "has HostRegexp"),
        ("s.serversTransport=private@file", "defined elsewhere"),
        ("instance=private", "nothing like instance"),
        ("m.chain.middlewares=m", "more than 100"),
    ] {
        assert_refused(&converted(labels, ""), reason);
    }
}

#[test]
fn an_open_route_never_takes_requests_from_a_protected_router() {
    let guarded = |rule: &str| {
        let labels = "http.middlewares.lan.ipallowlist.sourcerange=::1; r.b.middlewares=lan";
        converted(&format!("{labels}; r.b.rule={rule}"), "")
    };

    assert_routes(&guarded("Host(`a.org`) && PathPrefix(`/admin/`)"), "a.org:80 a.org/admin:80,allow=::1");
    assert_routes(&guarded("'Host(`b.org`)'"), "a.org:80");
    assert_routes(&guarded("Host(`b.org`) && Method(`POST`)"), "a.org:80");

    assert_refused(&guarded("Host(`a.org`) && PathPrefix(`/admin`)"), "/admin.php");
    assert_refused(&guarded("Host(`a.org`) && Method(`POST`)"), "from router b");
    assert_refused(&guarded("PathPrefix(`/admin`)"), "from router b");
    assert_refused(&guarded("Host(`a.org`)"), "also matches");
    assert_refused(
        &guarded("Host(`a.org`); r.b.priority=99; r.a.rule=Host(`a.org`) && PathPrefix(`/x`)"),
        "give this router a higher priority than b",
    );
}

#[test]
fn an_exact_path_converts_only_if_the_paths_below_it_lose_no_protection() {
    let labels = "http.middlewares.lan.ipallowlist.sourcerange=::1; r.b.rule=Host(`a.org`) && Path(`/login`)";
    let guarding = |router: &str| converted(&format!("{labels}; r.{router}.middlewares=lan"), "");

    assert_routes(&guarding("b"), "a.org:80 a.org/login:80,allow=::1");
    assert_refused(&guarding("a"), "paths below a.org/login");
}

#[test]
fn a_wildcard_and_a_name_in_it_keep_their_protections() {
    let with = |labels: &str| {
        let both = "r.a.rule=Host(`x.a.test`); r.b.rule=HostRegexp(`^.+\\.a\\.test$`)";
        converted(&format!("http.middlewares.lan.ipallowlist.sourcerange=::1; {both}; {labels}"), "")
    };

    assert_routes(&with("r.b.middlewares=lan; r.b.priority=1"), "*.a.test:80,allow=::1 x.a.test:80");
    assert_refused(&with("r.b.middlewares=lan"), "the exact name wins");
    assert_refused(&with("r.a.middlewares=unknown"), "from router a");
    assert_routes(
        &with("r.a.middlewares=lan; r.a.rule=Host(`x.a.test`) && PathPrefix(`/admin`)"),
        "x.a.test/admin:80,allow=::1",
    );
}

#[test]
fn a_catch_all_with_a_lower_priority_holds_up_no_other_router() {
    assert_routes(&converted("r.b.rule=HostRegexp(`.+`); r.b.priority=1", ""), "a.org:80");
    assert_refused(&converted("r.b.rule=HostRegexp(`.+`)", ""), "from router b");
}

#[test]
fn a_skipped_middleware_is_named_and_the_others_stay() {
    let mut setup = Setup::default();
    setup.skip_middleware("Bouncer");
    let project = load(&files("m.basicauth.users=a:b; r.a.middlewares=bouncer@file,m"));

    let conversion = convert(&project, setup).remove("web").unwrap();
    assert_routes(&conversion, "a.org:80,basic-auth=secret:m");
    assert!(String::from_iter(conversion.notes).contains("bouncer@file is left out"));
}

#[test]
fn the_static_configuration_decides_about_transports_labels_and_notes() {
    let file = "
providers: {docker: {}}
serversTransport: {insecureSkipVerify: true}
entryPoints: {https: {forwardedHeaders: {trustedIPs: [10.0.0.1]}}}
tls: {options: {default: {minVersion: VersionTLS13}}}
http: {serversTransports: {named: {serverName: b.org}}}
";
    assert_routes(&converted("s.server.scheme=https; backend=web", file), "a.org:80,task-tls=insecure");
    assert_routes(
        &converted("s.server.scheme=https; s.serversTransport=named@file", file),
        "a.org:80,task-tls,task-tls-name=b.org",
    );
    assert_refused(&converted("frontend.auth.basic=a:b", file), "frontend.auth.basic");
    assert_refused(&converted("http.router.a.middlewares=login", file), "router.a.middlewares");

    let notes = String::from_iter(converted("", file).notes);
    assert!(notes.contains("trust=SUBNET") && notes.contains("TLS 1.2"), "{notes}");
}

#[test]
fn the_timeouts_of_routes_are_named_once() {
    let differences = |labels: &str| common_differences(&convert(&load(&files(labels)), Setup::default()));

    assert!(differences("").concat().contains("timeout= and idle-timeout="));
    assert_eq!(differences("m.basicauth.users=a:b").len(), 2);
    assert_eq!(differences("r.a.entrypoints=vpn"), [""; 0]);
}

#[test]
fn traefiks_own_files_supply_entry_points_and_middlewares() {
    let file = "
entryPoints:
  outside: {address: ':443', http: {middlewares: [usual@file]}}
  https: {address: '10.8.0.1:443'}
http:
  middlewares:
    usual: {chain: {middlewares: [lan, zip]}}
    lan: {ipAllowList: {sourceRange: [10.0.0.0/8]}}
    zip: {compress: {}}
";
    assert_routes(&converted("", file), "a.org:80,allow=10.0.0.0/8,compress");
    assert_refused(&converted("r.a.entrypoints=https", file), "only on 10.8.0.1");
    assert_refused(
        &converted("", "tls: {options: {default: {clientAuth: {caFiles: [a]}}}}"),
        "client certificates",
    );
}

#[test]
fn the_printed_file_gives_the_project_its_routes() {
    let mut files = files("m.basicauth.users=a:hash; m.headers.customResponseHeaders.X-A=\"$HOME\", #1");
    let conversions = convert(&load(&files), Setup::default());
    let printed = override_file(&conversions);
    assert!(printed.contains("file: m.htpasswd") && !printed.contains("hash"), "{printed}");

    files.insert("/shop/compose.override.yaml", printed);
    let project = load(&files);

    let (settings, _) = extension::of_service(project.root().at(&["services", "web"]).unwrap()).unwrap();
    assert_eq!(settings.spec.routes, conversions["web"].routes);
    assert!(convert(&project, Setup::default()).is_empty());
}

#[test]
fn differences_from_traefik_get_a_note() {
    for (labels, expected) in [
        ("r.a.rule=Host(`a.org`) && PathPrefix(`/index`)", "/index.html"),
        ("r.a.rule=Host(`a.org`) && PathPrefix(`/x/`)", "/x itself"),
        ("m.forwardauth.address=https://auth.a.org/v", "403 if auth.a.org"),
        ("m.errors.status=500-599", "no error pages"),
        ("r.a.entrypoints=vpn,websecure", "entry point vpn"),
        ("r.a.rule=Host(`*.a.org`)", "--acme-dns-add"),
    ] {
        let notes = converted(labels, "").notes;
        assert!(notes.iter().any(|note| note.contains(expected)), "{labels}: {notes:?}");
    }

    for labels in ["r.a.rule=Host(`a.org`) && PathPrefix(`/`)", "m.headers.customResponseHeaders.A=$LITERAL"]
    {
        assert_eq!(converted(labels, "").notes.first(), None);
    }
}

#[test]
fn a_label_with_a_variable_gets_a_note() {
    for labels in [
        json!(["traefik.http.routers.a.rule=Host(`${SITE}`)", "other=$SITE"]),
        json!({ "traefik.http.routers.a.rule": "Host(`$SITE`)" }),
    ] {
        let web = json!({ "image": "web", "expose": ["80"], "deploy": { "labels": labels } });
        let project = json!({ "services": { "web": web } }).to_string();
        let files =
            BTreeMap::from([("/shop/compose.yaml", project), ("/shop/.env", "SITE=a.org".to_owned())]);

        let conversion = convert(&load(&files), Setup::default()).remove("web").unwrap();
        assert_routes(&conversion, "a.org:80");
        assert!(String::from_iter(conversion.notes).contains("variables in traefik.http.routers.a.rule:"));
    }
}

#[test]
fn a_service_that_the_provider_ignores_gets_no_route() {
    let under = |constraints: &str| {
        converted("constraint-label=public", &format!("providers.swarm.constraints: '{constraints}'"))
    };

    assert_routes(&under("Label(`traefik.constraint-label`, `public`) && !Label(`zone`,`lan`)"), "a.org:80");
    assert_refused(&under("Label(`zone`, `internet`)"), "does not meet");
    assert_refused(&under("!Label(`traefik.constraint-label`, `public`)"), "does not meet");
    assert_refused(&under("LabelRegex(`zone`, `.*`)"), "cannot evaluate");
}
