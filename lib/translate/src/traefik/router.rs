//! Converts each router by itself. `overlap` decides whether its routes are safe beside the other routers.

use compose::Node;
use proto::model::Route;

use super::draft::Draft;
use super::rule::{self, Alternative};
use super::setup::{Scheme, Setup};
use super::values::Values;
use super::{backend, middlewares, version1};

const LABELS: [&str; 10] = [
    "enable",
    "http.routers",
    "http.services",
    "http.middlewares",
    "tcp",
    "udp",
    "docker",
    "swarm",
    "constraint-label",
    "port",
];
/// A service with these, or with a misspelt `http`, may have protections that its routers do not show.
const UNSAFE_TO_IGNORE: [&str; 6] = ["frontend", "segments", "routers", "middlewares", "https", "tags"];
const NEEDS_PORT: &str = "a route carries only HTTP and TLS passthrough, so publish the port instead";
const TLS_12: &str = "Traefik requires TLS 1.3, but a route also accepts TLS 1.2";

pub(super) struct Router {
    pub name: String,
    /// The key of its service in the project.
    pub service: String,
    /// The requests on ports 80 and 443 that it may get. An alternative without a host name matches all names.
    pub alternatives: Vec<Alternative>,
    pub priority: i64,
    /// It gets no HTTPS requests.
    pub is_plain: bool,
    pub redirects_to_https: bool,
    /// The error is the reason why the router is left out.
    pub result: Result<Converted, String>,
}

#[derive(Default)]
pub(super) struct Converted {
    pub routes: Vec<Route>,
    pub notes: Vec<String>,
}

/// The settings of a router, and their surroundings.
struct Source<'a> {
    setup: &'a Setup,
    container: &'a Node,
    labels: &'a Values,
    protocol: &'static str,
    settings: Values,
}

impl Router {
    pub fn all(setup: &Setup, service: &str, container: &Node, labels: &Values) -> Vec<Self> {
        let mut routers = Vec::new();
        for protocol in ["http", "tcp", "udp"] {
            for (name, settings) in labels.section(protocol).section("routers").sections() {
                let source = Source { setup, container, labels, protocol, settings };
                routers.push(Self {
                    name,
                    service: service.into(),
                    alternatives: source.reach(),
                    priority: source.priority(),
                    is_plain: source.is_plain(),
                    redirects_to_https: source.redirects_to_https(),
                    result: source.convert(),
                });
            }
        }
        routers
    }

    pub fn routes(&self) -> &[Route] {
        self.result.as_ref().map(|converted| converted.routes.as_slice()).unwrap_or_default()
    }
}

impl Source<'_> {
    fn reach(&self) -> Vec<Alternative> {
        let Some(rule) = self.settings.get("rule") else { return Vec::new() };
        // Stray quotes make a rule invalid, but it still shows which host names are meant.
        let rule = rule.trim_matches('\'');

        // An unknown entry point of an HTTP router may be port 443 under another name.
        let is_other_port = self.protocol != "http" && self.public_entry_points().is_err();
        if is_other_port {
            Vec::new()
        } else {
            rule::parse(rule).unwrap_or_else(|_| vec![Alternative::default()])
        }
    }

    /// By default, the longer rule wins.
    fn priority(&self) -> i64 {
        let length = self.settings.get("rule").map_or(0, str::len).try_into().unwrap_or(i64::MAX);
        self.settings
            .get("priority")
            .and_then(|text| text.parse().ok())
            .filter(|number| *number != 0)
            .unwrap_or(length)
    }

    fn entry_points(&self) -> Vec<String> {
        match self.settings.list("entrypoints") {
            names if names.is_empty() => self.setup.default_entry_points(),
            names => names.into_iter().map(String::from).collect(),
        }
    }

    /// The entry points that a route replaces: those for HTTPS, if there are any.
    fn public_entry_points(&self) -> Result<Vec<String>, String> {
        let mut names = self.entry_points();
        let is_https = |name: &String| self.setup.scheme(name) == Ok(Scheme::Https);

        if names.iter().any(is_https) {
            names.retain(is_https);
        } else {
            names.iter().try_for_each(|name| self.setup.scheme(name).map(drop))?;
        }
        Ok(names)
    }

    fn is_plain(&self) -> bool {
        let names = self.entry_points();
        !self.settings.enables("tls")
            && !names.is_empty()
            && names.iter().all(|name| self.setup.scheme(name) == Ok(Scheme::Http))
    }

    fn redirects_to_https(&self) -> bool {
        let mut known =
            self.settings.list("middlewares").into_iter().filter_map(|name| self.setup.middleware(name).ok());
        known.any(|middleware| middleware.get("redirectscheme.scheme") == Some("https"))
    }

    fn convert(&self) -> Result<Converted, String> {
        let mut draft = Draft::default();
        self.check_keys()?;
        let alternatives = rule::parse(self.settings.get("rule").ok_or("it has no rule")?)?;
        if let Some(obstacle) = alternatives.iter().find_map(|it| it.obstacle.as_ref()) {
            return Err(format!(
                "its rule has {obstacle}, but routes match only host names and path prefixes"
            ));
        }

        for name in self.entry_points() {
            version1::check_entry_point(&name, &self.setup.entry_point(&name))?;
            draft.notes.extend(self.entry_point_notes(&name));
        }
        let entry_points =
            Vec::from_iter(self.public_entry_points()?.iter().map(|name| self.setup.entry_point(name)));
        let services = self.labels.section(self.protocol).section("services");
        backend::convert(&mut draft, self.setup, self.container, &services, self.settings.get("service"))?;

        if self.protocol == "http" {
            let inherited = entry_points.iter().flat_map(|entry_point| entry_point.list("http.middlewares"));
            let names = inherited.chain(self.settings.list("middlewares")).map(String::from);
            middlewares::convert(&mut draft, self.setup, names.collect())?;
            self.convert_tls(&mut draft, &entry_points)?;
        } else {
            draft.set("tls", "passthrough");
        }

        let mut routes = Vec::new();
        for alternative in &alternatives {
            let same_place = alternatives
                .iter()
                .filter(|it| it.host == alternative.host && it.prefix == alternative.prefix);
            let clients: Option<Vec<&str>> = same_place.map(|it| it.clients.as_deref()).collect();
            routes.extend(draft.clone().into_routes(alternative, clients.as_deref())?);
        }

        draft.notes.extend(alternatives.iter().filter_map(Alternative::prefix_note));
        draft.notes.extend(alternatives.iter().filter_map(Alternative::wildcard_note));
        Ok(Converted { routes, notes: draft.notes })
    }

    fn entry_point_notes(&self, name: &str) -> Vec<String> {
        if self.setup.scheme(name).is_err() {
            return vec![format!("the entry point {name} is left out, because routes use ports 80 and 443")];
        }

        let settings = self.setup.entry_point(name);
        let mut notes = Vec::new();
        if settings.enables("forwardedheaders.trustedips") || settings.is_on("forwardedheaders.insecure") {
            notes.push(
                "Traefik believes a balancer's forwarding headers: add trust=SUBNET, which then also gives allow \
                 the client's address, and trust-header=NAME for any but X-Forwarded-For and -Proto"
                    .into(),
            );
        }
        if settings.enables("proxyprotocol") {
            notes.push(
                "Traefik accepts the PROXY protocol: run \"swarm update --proxy-protocol-from\"".into(),
            );
        }
        notes
    }

    /// Traefik 2 and later ignore foreign labels, unless their constraints name them.
    fn check_labels(&self) -> Result<(), String> {
        let may_ignore =
            self.setup.knows_provider() && !UNSAFE_TO_IGNORE.iter().any(|name| self.labels.enables(name));

        if may_ignore {
            self.labels.section("http").only(&["routers", "services", "middlewares"])
        } else {
            self.labels.only(&LABELS)
        }
    }

    fn check_keys(&self) -> Result<(), String> {
        self.check_labels()?;
        self.setup.check_constraints(self.container)?;
        if let Some(instance) = self.labels.get("constraint-label").filter(|name| !name.contains("public")) {
            return Err(format!(
                "the Traefik for {instance} may be private, but a route is public unless it has allow="
            ));
        }

        match self.protocol {
            "http" => self.settings.only(&[
                "rule",
                "rulesyntax",
                "priority",
                "entrypoints",
                "service",
                "middlewares",
                "tls",
                "observability",
            ]),
            "tcp" if self.settings.is_on("tls.passthrough") => {
                self.settings.only(&["rule", "priority", "entrypoints", "service", "tls"])
            }
            _ => Err(NEEDS_PORT.into()),
        }
    }

    /// Every route gets HTTPS, because labels do not show whether an entry point has it.
    fn convert_tls(&self, draft: &mut Draft, entry_points: &[Values]) -> Result<(), String> {
        let inherited = entry_points.iter().map(|entry_point| entry_point.section("http.tls"));

        for tls in inherited.chain([self.settings.section("tls")]) {
            let options = self.setup.tls_options(tls.get("options").unwrap_or("default"))?;
            if options.get("minversion") == Some("VersionTLS13") {
                draft.note(TLS_12);
            }
            if tls.get("certresolver").is_some_and(|resolver| self.setup.uses_dns_challenge(resolver)) {
                draft.note("Traefik uses a DNS challenge: add tls=acme-dns if the CA cannot reach port 80");
            }
            if tls.iter().any(|(key, _)| key.starts_with("domains")) {
                draft.note("tls.domains is left out, because each host name gets its own certificate");
            }
        }
        if entry_points.iter().any(|entry_point| entry_point.get("tls.minversion") == Some("VersionTLS13")) {
            draft.note(TLS_12);
        }
        if self.is_plain() {
            draft.note("the route uses HTTPS, although the router names only an entry point for HTTP");
        }
        Ok(())
    }
}
