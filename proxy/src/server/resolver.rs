//! Resolves names with the node's settings. The C library cannot, because its files are outside the proxy's root.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use hickory_resolver::config::{LookupIpStrategy, ResolveHosts, ResolverConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::system_conf::parse_resolv_conf;
use hickory_resolver::{Hosts, TokioResolver};

/// A route may be added shortly before its server's name exists.
const MAX_NEGATIVE_TTL: Duration = Duration::from_secs(5);

static RESOLV_CONF: LazyLock<Vec<u8>> =
    LazyLock::new(|| std::fs::read("/etc/resolv.conf").unwrap_or_default());
static HOSTS: LazyLock<Vec<u8>> = LazyLock::new(|| std::fs::read("/etc/hosts").unwrap_or_default());
static RESOLVER: LazyLock<io::Result<TokioResolver>> = LazyLock::new(build);

/// Call this before the process changes its root.
pub fn load_dns_settings() {
    LazyLock::force(&RESOLV_CONF);
    LazyLock::force(&HOSTS);
}

/// Returns the sorted addresses of a URL's host. They are cached for as long as their records allow.
pub async fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    if let Ok(address) = host.trim_matches(['[', ']']).parse() {
        return Ok(vec![address]);
    }

    let resolver = RESOLVER.as_ref().map_err(|error| io::Error::other(error.to_string()))?;
    let lookup = resolver.lookup_ip(host.to_owned()).await.map_err(io::Error::other)?;

    let mut addresses = Vec::from_iter(lookup.iter());
    addresses.sort();
    Ok(addresses)
}

fn build() -> io::Result<TokioResolver> {
    let only_hosts = |_| (ResolverConfig::from_parts(None, Vec::new(), Vec::new()), ResolverOpts::default());
    let (config, mut options) = parse_resolv_conf(&*RESOLV_CONF).unwrap_or_else(only_hosts);
    options.ip_strategy = LookupIpStrategy::Ipv4thenIpv6;
    options.negative_max_ttl = Some(MAX_NEGATIVE_TTL);
    options.use_hosts_file = ResolveHosts::Never;

    let mut hosts = Hosts::default();
    hosts.read_hosts_conf(String::from_utf8_lossy(&HOSTS).as_bytes())?;

    let builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let mut resolver = builder.with_options(options).build().map_err(io::Error::other)?;
    resolver.set_hosts(Arc::new(hosts));
    Ok(resolver)
}
