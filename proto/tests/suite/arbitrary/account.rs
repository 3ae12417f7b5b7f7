use std::net::{IpAddr, SocketAddr};

use proptest::collection::btree_set;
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
    ) -> Token {
        Token { id, meta, name, kind, grant, expires_at, parent }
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
        PolicyLimit { id, meta, inbound, egress }
    }
}
