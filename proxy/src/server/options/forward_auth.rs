//! Describes a request to an authentication server, and takes the user's identity from its answer.
//!
//! The headers are the ones that Traefik and Caddy send. Reaching the server is left to `auth_server`.
//!
//! Invariant: the server judges the real client, and the host, path and method that were routed.

use http::header::{HOST, PROXY_AUTHORIZATION};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Request};
use ipnet::IpNet;
use proto::model;

use super::auth_server::AuthServer;
use crate::server::client::Client;
use crate::server::fields::{is_alias, remove_if, words};
use crate::server::forwarding::{self, FORWARDED_FOR, FORWARDED_HOST, FORWARDED_PROTO};
use crate::server::headers::{join_cookies, origin_form, remove_hop_by_hop};

/// Marks a subrequest, in case the URL leads back to a route.
pub static SUBREQUEST: HeaderName = HeaderName::from_static("swarm-forward-auth");

pub struct ForwardAuth {
    pub server: AuthServer,
    /// The values of `auth-header`, in lower case.
    patterns: Vec<String>,
    public_port: Option<u16>,
}

impl ForwardAuth {
    pub fn new(auth: &model::ForwardAuth, public_port: Option<u16>) -> Self {
        let patterns = auth.headers.iter().map(|name| name.to_ascii_lowercase()).collect();
        Self { server: AuthServer::new(&auth.url), patterns, public_port }
    }

    /// Returns whether a request must lose this header. Even under `auth-header=X-Forwarded-*`, the proxy needs
    /// a load balancer's description of the client.
    pub fn reserves(&self, name: &str) -> bool {
        self.vouches_for(name) && FORWARDED_FOR != name && FORWARDED_PROTO != name
    }

    /// Returns whether tasks expect this header to come from the server.
    fn vouches_for(&self, name: &str) -> bool {
        self.patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.get(..prefix.len()).is_some_and(|start| is_alias(start, prefix)),
            None => is_alias(name, pattern),
        })
    }

    /// Returns a GET request with the client's headers.
    pub fn subrequest(
        &self,
        request: &Parts,
        authority: &Authority,
        client: &Client,
        trusted: &[IpNet],
    ) -> http::Result<Parts> {
        let mut headers = request.headers.clone();
        let host = canonical_host(authority, self.public_port)?;
        remove_hop_by_hop(&mut headers);
        join_cookies(&mut headers)?;
        forwarding::add(&mut headers, client, trusted, &host)?;

        remove_if(&mut headers, misleads_server);
        if let Some(credentials) = request.headers.get(PROXY_AUTHORIZATION) {
            headers.insert(PROXY_AUTHORIZATION, credentials.clone());
        }

        // Authelia believes the first hop, which a client behind a load balancer can invent.
        let origin = forwarding::origin(client, trusted, &request.headers);
        headers.insert(&FORWARDED_FOR, origin.to_string().try_into()?);

        headers.insert(&SUBREQUEST, HeaderValue::from_static("1"));
        headers.insert(HOST, self.server.url.authority().try_into()?);
        headers.insert(&FORWARDED_HOST, host);
        headers.insert("x-forwarded-method", request.method.as_str().parse()?);
        headers.insert("x-forwarded-uri", origin_form(&request.uri)?.as_str().parse()?);

        let (mut head, ()) = Request::get(self.server.url.path.as_str()).body(())?.into_parts();
        head.headers = headers;
        Ok(head)
    }

    pub fn identity(&self, answer: &HeaderMap) -> HeaderMap {
        let vouched = answer.iter().filter(|(name, _)| self.vouches_for(name.as_str()));
        vouched.map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}

/// Such a request would lose its `X-Forwarded-` headers. The server would then judge its own URL, which is often public.
pub fn is_untrusted_subrequest(client: &Client, trusted: &[IpNet], headers: &HeaderMap) -> bool {
    headers.contains_key(&SUBREQUEST) && !forwarding::is_within(client.address, trusted)
}

fn misleads_server(name: &str) -> bool {
    // The server would apply these to its own resource, and answer with 304, 412 or 416.
    let is_condition = name.starts_with("if-") || name == "range";
    let announces_body = matches!(name, "content-length" | "expect");
    // Servers that also work with nginx prefer its `X-Original-` headers.
    let changes_target = name == "x-forwarded-prefix" || words(name).take(2).eq(["x", "original"]);

    is_condition || announces_body || changes_target
}

/// Another spelling of the routed name, or a port that the client has invented, could miss the server's rule for it.
fn canonical_host(authority: &Authority, public_port: Option<u16>) -> http::Result<HeaderValue> {
    let name = authority.host().trim_end_matches('.').to_ascii_lowercase();
    let host = match public_port {
        None | Some(model::HTTP_PORT | model::HTTPS_PORT) => name,
        Some(port) => format!("{name}:{port}"),
    };
    Ok(host.try_into()?)
}
