//! Collects what the parts of a router ask for, and builds its routes from that.

use ipnet::IpNet;
use proto::model::{Route, parse_address_or_subnet};

use super::port::Port;
use super::redirect::Redirect;
use super::rule::Alternative;

/// These options have no meaning for a request that is redirected.
const FOR_TASKS: [&str; 8] = [
    "sticky",
    "strip-prefix",
    "h2c",
    "auth-header",
    "request-header",
    "compress",
    "task-tls",
    "task-tls-name",
];

#[derive(Clone, Default)]
pub(super) struct Draft {
    options: Vec<(&'static str, String)>,
    /// A host name must be in each of these lists.
    host_lists: Vec<Vec<String>>,
    pub port: Port,
    pub answers_preflights: bool,
    pub stripped_prefixes: Vec<String>,
    pub redirects: Vec<Redirect>,
    /// The differences from Traefik, and the steps that are left to the user.
    pub notes: Vec<String>,
}

impl Draft {
    pub fn set(&mut self, name: &'static str, value: impl Into<String>) {
        let option = (name, value.into());
        if !self.options.contains(&option) {
            self.options.push(option);
        }
    }

    pub fn unset(&mut self, name: &'static str, is_meant: impl Fn(&str) -> bool) {
        self.options.retain(|(own, value)| *own != name || !is_meant(value));
    }

    pub fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.options.iter().filter(move |(own, _)| *own == name).map(|(_, value)| value.as_str())
    }

    pub fn switch_on(&mut self, name: &'static str) {
        self.set(name, "true");
    }

    pub fn note(&mut self, note: impl Into<String>) {
        self.notes.push(note.into());
    }

    /// In Traefik a client must be in every list, but a route would accept it if it were in any.
    pub fn allow(&mut self, subnets: &[&str]) -> Result<(), String> {
        if subnets.is_empty() {
            return Err("its list of addresses is empty".into());
        }

        let earlier = parse_subnets(self.values("allow"))?;
        let mut allowed = parse_subnets(subnets.iter().copied())?;
        if !earlier.is_empty() {
            allowed = intersection(&earlier, &allowed);
        }
        if allowed.is_empty() {
            return Err("no address is in all of its lists".into());
        }

        self.unset("allow", |_| true);
        allowed.iter().for_each(|subnet| self.set("allow", subnet.to_string()));
        Ok(())
    }

    /// An empty list allows all host names.
    pub fn limit_hosts(&mut self, hosts: &[&str]) {
        if !hosts.is_empty() {
            self.host_lists.push(hosts.iter().map(|host| host.to_lowercase()).collect());
        }
    }

    /// `clients` are the subnets of all alternatives with this host name and prefix.
    pub fn into_routes(
        mut self,
        alternative: &Alternative,
        clients: Option<&[&str]>,
    ) -> Result<Vec<Route>, String> {
        let host = alternative.host.as_deref().ok_or("its rule has no host name")?;
        let path = alternative.prefix.as_deref().unwrap_or_default().trim_end_matches('/');
        if host.contains(['/', ':'])
            || path.contains([':', '*'])
            || !(path.is_empty() || path.starts_with('/'))
        {
            return Err(format!("{host}{path} is no plain host name and path"));
        }

        if self.host_lists.iter().any(|list| list.iter().all(|listed| listed != host)) {
            return Err(format!("its allowedHosts or sslHost does not name {host}"));
        }
        if alternative.is_wildcard() && self.redirects.iter().any(Redirect::depends_on_host) {
            return Err(format!("it redirects only some of the names in {host}"));
        }

        if let Some(clients) = clients {
            self.allow(clients)?;
        }
        self.strip(path)?;

        let mut routes = Vec::new();
        for (from, target, status) in self.redirects.iter().flat_map(|redirect| redirect.for_host(host)) {
            if !path.is_empty() {
                return Err("redirectregex is converted only for a whole host name".into());
            }
            let mut redirect = self.clone();
            redirect.options.retain(|(name, _)| !FOR_TASKS.contains(name));
            redirect.set("redirect", target);
            redirect.set("redirect-status", status);
            routes.push(redirect.build(&format!("{host}{from}"))?);
        }

        if routes.iter().all(|redirect| !redirect.path.is_empty()) {
            routes.push(self.build(&format!("{host}{path}:{}", self.port.number()?))?);
        }
        Ok(routes)
    }

    /// Traefik removes the first prefix that matches.
    fn strip(&mut self, path: &str) -> Result<(), String> {
        let mut prefixes = self.stripped_prefixes.iter().map(|prefix| prefix.trim_end_matches('/'));
        match prefixes.find(|prefix| prefix.starts_with(path) || path.starts_with(prefix)) {
            None | Some("") => {}
            Some(prefix) if prefix == path => self.switch_on("strip-prefix"),
            Some(prefix) => return Err(format!("it strips {prefix}, but a route strips only its own path")),
        }
        Ok(())
    }

    fn build(&self, target: &str) -> Result<Route, String> {
        Route::with_options(target, self.options.iter().cloned())
            .map_err(|expected| format!("the route {target} needs {}", expected.0))
    }
}

fn parse_subnets<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<IpNet>, String> {
    let parse =
        |text| parse_address_or_subnet(text).ok_or_else(|| format!("{text:?} is no address or subnet"));
    texts.map(parse).collect()
}

/// Two subnets overlap only if one contains the other.
fn intersection(left: &[IpNet], right: &[IpNet]) -> Vec<IpNet> {
    let mut common = Vec::new();
    for (inner, outer) in [(left, right), (right, left)] {
        common.extend(inner.iter().filter(|subnet| outer.iter().any(|other| other.contains(*subnet))));
    }
    common
}
