//! Finds a request's client behind trusted load balancers, and writes the `X-Forwarded-` headers.
//!
//! Invariant: a task sees only forwarding headers that this proxy or a trusted load balancer has written.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use http::{HeaderMap, HeaderName, HeaderValue};
use ipnet::IpNet;

use super::client::Client;
use super::fields::{has_token, items, matches_pattern, remove_if, words};

pub static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub static FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
pub static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
/// Marks a subrequest of `forward-auth`, in case its URL leads back to a route.
pub static SUBREQUEST: HeaderName = HeaderName::from_static("swarm-forward-auth");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Stands for a hop that is not an address. Such a client must not inherit the load balancer's rights.
const UNKNOWN: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// Returns the last hop that is not trusted. That hop may have invented all earlier ones.
pub fn origin(client: &Client, trusted: &[IpNet], headers: &HeaderMap) -> IpAddr {
    let mut origin = client.address;
    if !is_within(origin, trusted) {
        return origin;
    }

    for hop in hops(headers).rev() {
        origin = parse_hop(hop).unwrap_or(UNKNOWN);
        if !is_within(origin, trusted) {
            break;
        }
    }
    origin
}

/// Returns whether this proxy or a trusted load balancer has received the request over TLS.
pub fn is_https(client: &Client, trusted: &[IpNet], headers: &HeaderMap) -> bool {
    client.has_tls || (is_within(client.address, trusted) && has_token(headers, &FORWARDED_PROTO, "https"))
}

pub fn is_within(address: IpAddr, subnets: &[IpNet]) -> bool {
    subnets.iter().any(|subnet| subnet.contains(&address))
}

/// A CDN passes on whatever a visitor sends, so only the `trusted_headers` of a load balancer are kept.
pub fn add(
    headers: &mut HeaderMap,
    client: &Client,
    trusted: &[IpNet],
    trusted_headers: &[String],
    host: &HeaderValue,
) -> http::Result<()> {
    let scheme = if is_https(client, trusted, headers) { "https" } else { "http" };

    if is_within(client.address, trusted) {
        let origin = origin(client, trusted, headers);
        let chain = Vec::from_iter(hops(headers).chain([client.address_header.as_bytes()])).join(&b", "[..]);

        // `request::decide` has refused any subrequest whose description must not be believed.
        let is_subrequest = headers.contains_key(&SUBREQUEST);
        let is_trusted =
            |name: &str| is_subrequest || trusted_headers.iter().any(|it| matches_pattern(name, it));

        remove_if(headers, |name| is_forwarding(name) && !(is_from_load_balancer(name) && is_trusted(name)));
        headers.insert(&REAL_IP, origin.to_string().try_into()?);
        headers.insert(&FORWARDED_FOR, chain.try_into()?);
    } else {
        remove_if(headers, is_forwarding);
        headers.insert(&REAL_IP, client.address_header.clone());
        headers.insert(&FORWARDED_FOR, client.address_header.clone());
    }

    headers.entry(&FORWARDED_HOST).or_insert_with(|| host.clone());
    headers.insert(&FORWARDED_PROTO, HeaderValue::from_static(scheme));
    Ok(())
}

fn hops(headers: &HeaderMap) -> impl DoubleEndedIterator<Item = &[u8]> {
    items(headers, &FORWARDED_FOR, b',').filter(|hop| !hop.is_empty())
}

/// Some load balancers add the client's port, or brackets.
fn parse_hop(hop: &[u8]) -> Option<IpAddr> {
    let hop = str::from_utf8(hop).ok()?;
    let address = match hop.parse::<SocketAddr>() {
        Ok(socket) => socket.ip(),
        Err(_) => hop.trim_matches(['[', ']']).parse().ok()?,
    };
    Some(address.to_canonical())
}

/// In CGI, `Proxy` would become the environment variable `HTTP_PROXY`.
fn is_forwarding(name: &str) -> bool {
    let mut words = words(name);
    match words.next() {
        Some("forwarded" | "proxy") => words.next().is_none(),
        Some("x") => {
            matches!([words.next(), words.next()], [Some("forwarded"), _] | [Some("real"), Some("ip")])
        }
        _ => false,
    }
}

/// A load balancer writes hyphens. It has only passed on any other spelling.
fn is_from_load_balancer(name: &str) -> bool {
    name.starts_with("x-forwarded-") && words(name).eq(name.split('-'))
}
