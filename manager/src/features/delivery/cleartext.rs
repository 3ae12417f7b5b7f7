//! Keeps a source from sending a token over plain HTTP, unless the server is in the swarm.

use std::net::IpAddr;

use proto::model::SourceSpec;
use proto::source::Forge;
use raft_store::Tables;
use reqwest::Url;

use crate::error::Error;

/// A secret that goes to a server without TLS.
#[derive(PartialEq, Eq)]
struct Exposure<'a> {
    secret: &'a str,
    /// The scheme, the host and the port.
    server: String,
}

/// Refuses a secret that would go to a server without TLS, unless the `stored` source already sends it there.
pub fn check(view: &Tables, spec: &SourceSpec, stored: Option<&SourceSpec>) -> Result<(), Error> {
    let allowed = stored.map(|stored| exposures(view, stored)).unwrap_or_default();

    match exposures(view, spec).into_iter().find(|exposure| !allowed.contains(exposure)) {
        Some(Exposure { secret, server }) => Err(Error::Precondition(format!(
            "anybody on the way to {server} could read the token in secret {secret}: use https://, or allow that \
             with \"swarmctl stack follow --allow-http\""
        ))),
        None => Ok(()),
    }
}

fn exposures<'a>(view: &Tables, spec: &'a SourceSpec) -> Vec<Exposure<'a>> {
    let credential = spec.secrets.credential.as_deref();
    let forge_token = spec.secrets.forge.as_deref().or(credential).filter(|_| spec.forge != Forge::None);
    let forge_url = spec.forge_url.as_ref().unwrap_or(&spec.url);

    let exposure = |(url, secret): (&String, Option<&'a str>)| {
        let url = Url::parse(url).ok().filter(|url| url.scheme() == "http" && !is_in_swarm(view, url))?;
        Some(Exposure { secret: secret?, server: url.origin().ascii_serialization() })
    };
    [(&spec.url, credential), (forge_url, forge_token)].into_iter().filter_map(exposure).collect()
}

/// The way to a node's public address leads through other people's networks, and a host name may lead anywhere.
fn is_in_swarm(view: &Tables, url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let Ok(address) = host.parse::<IpAddr>() else { return host == "localhost" };

    let is_private = match address {
        IpAddr::V4(address) => address.is_private(),
        IpAddr::V6(address) => address.is_unique_local(),
    };
    let is_of_node = view.nodes().iter().any(|node| node.status.addr.parse() == Ok(address));
    address.is_loopback() || (is_private && is_of_node)
}

#[cfg(test)]
mod tests {
    use proto::source as wire;

    use super::*;
    use crate::fixtures::{node, put, store};

    fn source(url: &str, secret: &str) -> SourceSpec {
        let spec = wire::SourceSpec { url: url.into(), secret: secret.into(), ..Default::default() };
        spec.try_into().unwrap()
    }

    fn reporting(mut spec: SourceSpec, forge_url: Option<&str>, secret: Option<&str>) -> SourceSpec {
        spec.forge = Forge::Gitea;
        spec.forge_url = forge_url.map(Into::into);
        spec.secrets.forge = secret.map(Into::into);
        spec
    }

    #[tokio::test]
    async fn a_token_needs_tls_outside_of_the_swarm() {
        let store = store().await;
        let mut private = node(2);
        private.status.addr = "10.0.0.2".into();
        put(&store, [node(1), private]).await;

        let secure = || source("https://git.test/shop", "token");
        for (spec, is_accepted) in [
            (secure(), true),
            (source("http://git.test/shop", ""), true),
            (source("http://localhost:3000/shop", "token"), true),
            (source("http://[::1]:3000/shop", "token"), true),
            (source("http://10.0.0.2:3000/shop", "token"), true),
            (reporting(source("git@git.test:shop", "key"), None, Some("token")), true),
            (source("http://git.test/shop", "token"), false),
            (source("http://10.0.0.3:3000/shop", "token"), false),
            (source("http://192.0.2.1:3000/shop", "token"), false),
            (reporting(secure(), Some("HTTP://forge.test"), None), false),
            (reporting(source("http://git.test/shop", ""), None, Some("token")), false),
        ] {
            assert_eq!(check(&store.view(), &spec, None).is_ok(), is_accepted, "{spec:?}");
        }
    }

    #[tokio::test]
    async fn a_permission_covers_one_secret_and_one_server() {
        let store = store().await;
        let stored = source("http://git.test/shop", "token");

        for (spec, is_accepted) in [
            (source("http://git.test/blog", "token"), true),
            (reporting(stored.clone(), None, None), true),
            (source("http://git.test/shop", "other"), false),
            (source("http://other.test/shop", "token"), false),
        ] {
            assert_eq!(check(&store.view(), &spec, Some(&stored)).is_ok(), is_accepted, "{spec:?}");
        }
    }
}
