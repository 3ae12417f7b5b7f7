use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proto::model::*;

use super::part::{id, meta, text, time};
use super::service::policy;

prop_compose! {
    pub fn token()(
        parent in option::of(id()),
        (id, meta, name, expires_at) in (id(), meta(), text(), option::of(time())),
        kind in select(&[TokenKind::Api, TokenKind::Login, TokenKind::Session]),
        grant in grant(),
        person in option::of(person()),
        (is_suspended, last_used_at) in (proptest::bool::ANY, option::of(time())),
    ) -> Token {
        Token { id, meta, name, kind, grant, expires_at, parent, person, is_suspended, last_used_at }
    }
}

prop_compose! {
    pub fn dashboard()((id, meta) in (id(), meta()), listen in any::<(IpAddr, u16)>(), pem in text()) -> Dashboard {
        Dashboard { id, meta, listen: SocketAddr::from(listen), tls_pem: Sensitive::new(pem.into_bytes()) }
    }
}

prop_compose! {
    pub fn grant()(role in select(&AccessRole::ALL), stacks in btree_set("[a-z]{1,8}", 0..3), may_exec: bool) -> Grant {
        Grant { role, stacks, may_exec }
    }
}

prop_compose! {
    pub fn policy_limit()(id in id(), meta in meta(), inbound in policy(), egress in policy()) -> PolicyLimit {
        let routes = vec!["shop:80,allow=10.0.0.1".parse().unwrap()];
        let ports = vec![proto::model::PortConfig { target: 80, ..Default::default() }];
        PolicyLimit { id, meta, inbound, egress, routes, ports, revoked_logins: vec!["digest".into()] }
    }
}

prop_compose! {
    fn person()(issuer in text(), subject in text(), groups in vec(text(), 0..3)) -> Person {
        Person { issuer, subject, groups }
    }
}

prop_compose! {
    pub fn oidc_provider()(
        (id, meta, issuer, client_id, secret, ca_pem) in (id(), meta(), text(), text(), text(), text()),
        (dashboard_urls, scopes) in (vec(text(), 0..3), vec(text(), 0..3)),
        (name_claim, groups_claim) in (option::of("[a-z]{1,8}"), text()),
        seconds in 0..1_000_000_u64,
        groups in btree_map(text(), grant(), 0..5),
    ) -> OidcProvider {
        let client_secret = Sensitive::new(secret);
        let session_lifetime = Duration::from_secs(seconds);
        OidcProvider {
            id, meta, issuer, client_id, client_secret, ca_pem, dashboard_urls, scopes, name_claim, groups_claim,
            session_lifetime, groups,
        }
    }
}
