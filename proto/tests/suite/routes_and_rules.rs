//! Routes and rules mean the same as messages, and as the texts that release 0.3 reads and writes.

use prost::Message as _;
use proto::model::{Maintenance, Policy, PolicyRule, Route};
use proto::route::Routing;
use proto::wire::rule_spec::{Peer, Ports};
use proto::wire::{self, RouteSpec, RuleSpec, route_spec};

const ROUTES: [&str; 13] = [
    "a:1,basic-auth=secret:u,forward-auth=https://[::1]:9/v?x,auth-header=X-*,allow=10.0.0.0/8",
    "b:1,rate-limit=5/10m,burst=2,max-body=1025,weight=0",
    "c,redirect=https://d/e,redirect-status=302,hsts=0s,hsts-subdomains,hsts-preload",
    "d:1,request-header=-A,\"response-header=B:c, d\",compress,maintenance=config:p,maintenance-allow=::1",
    "e:1,tls=default,task-tls=config:ca,task-tls-name=f,proxy-protocol=v1",
    "f.example.com:1,tls=acme-dns,task-tls=insecure",
    "*:443,tls=passthrough,http-port=80,proxy-protocol",
    "shop.example.com:80,sticky",
    "shop.example.com/a:80,tls=internal,h2c",
    "wiki:1,tls=none,log",
    "*.a.lan/v1:81,tls=secret:a,strip-prefix,timeout=5s,idle-timeout=9s,trust=10.0.0.0/8",
    "g:1,trust=::1,trust-header=X-Forwarded-*,forward-auth=http://a/,auth-keep-method",
    "h:1,cors=http://a:81,cors-methods=PUT,cors-headers=A,cors-expose=B,cors-credentials,cors-max-age=0s",
];
const RULES: [&str; 6] = ["none", "any:53/udp", "service=any", "api:1-9", "stack=Shop", "[fd00::/64]:443"];

#[test]
fn either_form_alone_gives_the_same_routes() {
    let routes = ROUTES.map(|text| text.parse::<Route>().unwrap());
    let mut both = wire::ServiceSpec::default();
    both.set_routes(&routes);
    assert_eq!(both.routes, ROUTES);

    let texts = wire::ServiceSpec { route_specs: Vec::new(), ..both.clone() };
    let messages = wire::ServiceSpec { routes: Vec::new(), ..both };
    assert_eq!(texts.read_routes().unwrap(), routes);
    assert_eq!(messages.read_routes().unwrap(), routes);
}

#[test]
fn either_form_alone_gives_the_same_rules() {
    let policy = Policy { rules: RULES.map(|text| text.parse().unwrap()).into(), is_audit: true };
    let both = Option::<wire::Policy>::from(&policy).unwrap();
    assert_eq!(both.rules, RULES);

    let texts = wire::Policy { rule_specs: Vec::new(), ..both.clone() };
    let messages = wire::Policy { rules: Vec::new(), ..both };
    assert_eq!(Policy::try_from(Some(texts)).unwrap(), policy);
    assert_eq!(Policy::try_from(Some(messages)).unwrap(), policy);
}

#[test]
fn a_route_survives_an_option_of_a_later_release() {
    let route: Route = ROUTES[0].parse().unwrap();
    let mut bytes = RouteSpec::from(&route).encode_to_vec();
    prost::encoding::bool::encode(999, &true, &mut bytes);

    assert_eq!(Route::try_from(RouteSpec::decode(&*bytes).unwrap()), Ok(route));
}

#[test]
fn a_message_is_refused_if_its_text_would_mean_something_else() {
    let route = || RouteSpec { host: "shop".into(), port: 80, ..Default::default() };
    Route::try_from(route()).unwrap();
    for wrong in [
        RouteSpec { host: "shop:1 bank".into(), ..route() },
        RouteSpec { path: ".bank.test".into(), ..route() },
        RouteSpec { port: 65616, ..route() },
        RouteSpec { tls: Some(route_spec::Tls::Secret("a,tls=none".into())), ..route() },
        RouteSpec { timeout: Some(Default::default()), ..route() },
    ] {
        Route::try_from(wrong).unwrap_err();
    }

    for (peer, ports) in [
        (None, None),
        (Some(Peer::Service("*".into())), None),
        (Some(Peer::Stack("shop any".into())), None),
        (Some(Peer::Service("api".into())), Some(Ports::default())),
    ] {
        PolicyRule::try_from(RuleSpec { peer, ports }).unwrap_err();
    }
}

fn routing(texts: &[&str]) -> Routing {
    Routing::of(&Vec::from_iter(texts.iter().map(|text| text.parse::<Route>().unwrap())))
}

#[test]
fn a_proxy_reads_all_options_of_its_own_release() {
    let routes = routing(&ROUTES).read_routes(|error| panic!("{error}"));
    assert_eq!(Vec::from_iter(routes.iter().map(Route::to_string)), ROUTES);
}

#[test]
fn a_proxy_closes_a_route_that_it_cannot_follow() {
    let changes: [fn(&mut RouteSpec); 4] = [
        |spec| spec.required_options.push("client-certificate".into()),
        |spec| spec.access = None,
        |spec| spec.tls = Some(route_spec::Tls::Mode(99)),
        |spec| spec.path.push_str("/{id}"),
    ];

    for change in changes {
        let mut routing = routing(&["shop/admin:80,allow=10.0.0.1"]);
        change(&mut routing.route_specs[0]);

        let mut errors = 0;
        let routes = routing.read_routes(|_| errors += 1);
        assert_eq!(errors, 1);
        assert_eq!(routes[0].location(), "shop/admin");
        assert_eq!(routes[0].maintenance, Some(Maintenance::default()));
    }
}

#[test]
fn release_0_3_gets_no_way_to_the_tasks_of_a_protected_host() {
    let (routes, expected): (Vec<_>, Vec<_>) = [
        ("a.b.lan/admin:80,basic-auth=secret:u", "a.b.lan/admin:2,tls=internal"),
        ("a.b.lan:80,tls=none", "a.b.lan:2,tls=none"),
        ("*.b.lan:80", "*.b.lan:2,tls=internal"),
        ("open:1,sticky,compress", "open:1,sticky"),
        ("*.example.com:80", "*.example.com:80,tls=internal"),
    ]
    .into_iter()
    .unzip();

    assert_eq!(routing(&routes).routes, expected);
}
