//! Describes a request to an authentication server, and takes the user's identity from its answer.
//!
//! The headers are the ones that Traefik and Caddy send. Reaching the server is left to `auth_server`.
//!
//! Invariant: these headers describe the real client, and the host, path and method that were routed.

use http::header::{HOST, PROXY_AUTHORIZATION};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Request};
use ipnet::IpNet;
use proto::model;

use super::auth_server::AuthServer;
use crate::server::client::Client;
use crate::server::fields::{matches_pattern, remove_if, words};
use crate::server::forwarding::{self, FORWARDED_FOR, FORWARDED_HOST, FORWARDED_PROTO, SUBREQUEST};
use crate::server::headers::{host_name, join_cookies, origin_form, remove_hop_by_hop};

pub struct ForwardAuth {
    pub server: AuthServer,
    /// The values of `auth-header`.
    patterns: Vec<String>,
    keeps_method: bool,
    public_port: Option<u16>,
}

impl ForwardAuth {
    pub fn new(auth: &model::ForwardAuth, public_port: Option<u16>) -> Self {
        let server = AuthServer::new(&auth.url);
        Self { server, patterns: auth.headers.clone(), keeps_method: auth.keeps_method, public_port }
    }

    /// Returns whether a request must lose this header. Even under `auth-header=X-Forwarded-*`, the proxy needs
    /// a load balancer's description of the client.
    pub fn reserves(&self, name: &str) -> bool {
        self.vouches_for(name) && FORWARDED_FOR != name && FORWARDED_PROTO != name
    }

    /// Returns whether tasks expect this header to come from the server.
    fn vouches_for(&self, name: &str) -> bool {
        self.patterns.iter().any(|pattern| matches_pattern(name, pattern))
    }

    /// Returns a request with the client's headers, and without a body.
    pub fn subrequest(
        &self,
        request: &Parts,
        authority: &Authority,
        client: &Client,
        trusted: &[IpNet],
        trusted_headers: &[String],
    ) -> http::Result<Parts> {
        let mut headers = request.headers.clone();
        let host = canonical_host(authority, self.public_port)?;
        remove_hop_by_hop(&mut headers);
        join_cookies(&mut headers)?;
        forwarding::add(&mut headers, client, trusted, trusted_headers, &host)?;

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
        if self.keeps_method {
            head.method = request.method.clone();
        }
        Ok(head)
    }

    pub fn identity(&self, answer: &HeaderMap) -> HeaderMap {
        let vouched = answer.iter().filter(|(name, _)| self.vouches_for(name.as_str()));
        vouched.map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}

/// Servers name the user in `Remote-User`, `X-Auth-Request-User`, `X-Authentik-Username` and the like.
pub fn user(approval: &HeaderMap) -> Option<String> {
    let names_user = |name: &HeaderName| matches!(words(name.as_str()).last(), Some("user" | "username"));
    let (_, user) = approval.iter().find(|(name, value)| names_user(name) && !value.is_empty())?;
    Some(String::from_utf8_lossy(user.as_bytes()).into())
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
    let name = host_name(authority);
    let host = match public_port {
        None | Some(model::HTTP_PORT | model::HTTPS_PORT) => name,
        Some(port) => format!("{name}:{port}"),
    };
    Ok(host.try_into()?)
}
