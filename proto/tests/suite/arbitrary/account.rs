use std::net::{IpAddr, SocketAddr};

use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proto::model::*;

use super::part::{id, meta, text, time};

prop_compose! {
    pub fn token()(
        parent in option::of(id()),
        (id, meta, name, expires_at) in (id(), meta(), text(), option::of(time())),
        kind in select(&[TokenKind::Api, TokenKind::Login, TokenKind::Session]),
        (role, stack) in (select(&AccessRole::ALL), option::of("[a-z]{1,8}")),
    ) -> Token {
        Token { id, meta, name, kind, grant: Grant { role, stack }, expires_at, parent }
    }
}

prop_compose! {
    pub fn dashboard()((id, meta) in (id(), meta()), listen in any::<(IpAddr, u16)>(), pem in text()) -> Dashboard {
        Dashboard { id, meta, listen: SocketAddr::from(listen), tls_pem: Sensitive::new(pem.into_bytes()) }
    }
}
