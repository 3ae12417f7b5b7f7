//! Routes and rules mean the same as messages, and as the texts that release 0.3 reads and writes.

use prost::Message as _;
use proto::model::{Policy, PolicyRule, Route};
use proto::wire::rule_spec::{Peer, Ports};
use proto::wire::{self, RouteSpec, RuleSpec, route_spec};

const ROUTES: [&str; 4] = [
    "shop.example.com:80,sticky",
    "shop.example.com/a:80,tls=internal,h2c",
    "wiki:1,tls=none,log",
    "*.a.lan/v1:81,tls=secret:a,strip-prefix,timeout=5s,idle-timeout=9s,trust=10.0.0.0/8",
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
