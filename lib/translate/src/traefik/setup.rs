//! Collects what routers refer to: the entry points and the middlewares of the Traefik that serves them.

use std::collections::{BTreeMap, BTreeSet};

use compose::{Node, Project};

use super::values::Values;
use super::{constraints, version1};

/// The usual names of the public entry points, without `-` and `_`.
const HTTP_NAMES: [&str; 2] = ["http", "web"];
const HTTPS_NAMES: [&str; 3] = ["https", "websecure", "websecured"];

const PROVIDERS: [&str; 2] = ["providers.docker", "providers.swarm"];

/// The known part of Traefik's configuration.
#[derive(Default)]
pub struct Setup {
    /// The static configuration.
    settings: Values,
    /// The distinct definitions of each middleware. The names of those from files end in `@file`.
    middlewares: BTreeMap<String, Vec<Values>>,
    /// The ports that each image exposes, such as `80/tcp`.
    image_ports: BTreeMap<String, Vec<String>>,
    /// The middlewares that the user does without, by their names without a provider.
    skipped: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scheme {
    Http,
    Https,
}

impl Setup {
    /// Adds the middlewares in a project's labels, and the arguments of a service that runs Traefik.
    pub fn add_project(&mut self, project: &Project) {
        for (key, service) in project.root().entries("services") {
            self.add_middlewares(&version1::upgrade(key, Values::of_service(service)), "");
            if service.text_of("image").is_some_and(|image| image.contains("traefik")) {
                self.add_arguments(service);
            }
        }
    }

    /// Adds a file of static or dynamic configuration, with dotted keys.
    pub fn add_file(&mut self, file: BTreeMap<String, String>) {
        let mut values = Values::default();
        values.extend(file);

        self.add_middlewares(&values, "@file");
        self.settings.extend(values.iter());
    }

    /// Adds the ports that an image exposes, such as `80/tcp`.
    pub fn add_image(&mut self, image: &str, ports: Vec<String>) {
        self.image_ports.insert(image.into(), ports);
    }

    /// Converts routers as if they lacked this middleware.
    pub fn skip_middleware(&mut self, name: &str) {
        self.skipped.insert(without_provider(name));
    }

    pub(super) fn skips(&self, middleware: &str) -> bool {
        self.skipped.contains(&without_provider(middleware))
    }

    pub(super) fn image_ports(&self, image: &str) -> Option<&[String]> {
        self.image_ports.get(image).map(Vec::as_slice)
    }

    pub fn knows_entry_points(&self) -> bool {
        self.settings.enables("entrypoints")
    }

    fn add_arguments(&mut self, traefik: &Node) {
        for (name, value) in traefik.pairs_of("environment") {
            self.settings.extend(name.strip_prefix("TRAEFIK_").map(|name| (name.replace('_', "."), value)));
        }

        let mut words = traefik.items("command").iter().filter_map(Node::text).peekable();
        while let Some(word) = words.next() {
            let Some(flag) = word.strip_prefix("--") else { continue };
            let spaced = || (flag, words.next_if(|next| !next.starts_with('-')).unwrap_or("true"));
            let (key, value) = flag.split_once('=').unwrap_or_else(spaced);
            if key.eq_ignore_ascii_case("entrypoints") {
                version1::add_entry_point(&mut self.settings, value);
            } else {
                self.settings.set(key, value);
            }
        }
    }

    fn add_middlewares(&mut self, values: &Values, provider: &str) {
        for (name, definition) in values.section("http.middlewares").sections() {
            let known = self.middlewares.entry(format!("{name}{provider}")).or_default();
            if !known.contains(&definition) {
                known.push(definition);
            }
        }
    }

    /// Returns whether Traefik reads the labels of a service.
    pub(super) fn serves(&self, labels: &Values) -> bool {
        let is_opt_in = ["providers.docker", "providers.swarm", "docker"]
            .iter()
            .any(|provider| self.settings.switch(&format!("{provider}.exposedbydefault")) == Some(false));
        let has_rule = labels.iter().any(|(key, _)| key.rsplit('.').next() == Some("rule"));
        labels.switch("enable").unwrap_or(has_rule && !is_opt_in)
    }

    /// Returns whether the provider of Traefik 2 or later is known, and with it any constraints.
    pub(super) fn knows_provider(&self) -> bool {
        PROVIDERS.iter().any(|provider| self.settings.enables(provider))
    }

    pub(super) fn default_rule(&self) -> Option<&str> {
        PROVIDERS.iter().find_map(|provider| self.settings.get(&format!("{provider}.defaultrule")))
    }

    /// Returns the settings for the connections to the tasks. A service that names none gets the static ones.
    pub(super) fn transport(&self, name: Option<&str>) -> Result<Values, String> {
        let Some(name) = name.filter(|name| *name != "default@internal") else {
            return Ok(self.settings.section("serverstransport"));
        };

        let transport = self.settings.section(&format!("http.serverstransports.{}", without_provider(name)));
        if transport.is_empty() {
            return Err(format!(
                "the transport {name} is defined elsewhere, so name that file with --traefik"
            ));
        }
        Ok(transport)
    }

    pub(super) fn check_constraints(&self, service: &Node) -> Result<(), String> {
        let keys = ["providers.docker.constraints", "providers.swarm.constraints"];
        let mut expressions = keys.iter().filter_map(|key| self.settings.get(key));
        expressions.try_for_each(|expression| constraints::check(expression, service))
    }

    pub(super) fn middleware(&self, name: &str) -> Result<&Values, String> {
        match self.middlewares.get(&local_name(name)).map(Vec::as_slice) {
            Some([definition]) => Ok(definition),
            Some(_) => Err("it has several definitions that differ".into()),
            None => Err("it is defined elsewhere, so name that file with --traefik".into()),
        }
    }

    /// The entry points of a router that names none, as far as they are known.
    pub(super) fn default_entry_points(&self) -> Vec<String> {
        let all = self.settings.section("entrypoints").sections();
        let names = |is_chosen: &dyn Fn(&str, &Values) -> bool| {
            Vec::from_iter(all.iter().filter(|(name, it)| is_chosen(name, it)).map(|(name, _)| name.clone()))
        };

        let listed = Vec::from_iter(self.settings.list("defaultentrypoints").into_iter().map(String::from));
        let marked = names(&|_, entry_point| entry_point.is_on("asdefault"));
        let public = names(&|name, _| self.scheme(name).is_ok());
        [listed, marked, public]
            .into_iter()
            .find(|list| !list.is_empty())
            .unwrap_or_else(|| names(&|_, _| true))
    }

    /// Refuses an entry point that fewer clients may reach than a route.
    pub(super) fn scheme(&self, entry_point: &str) -> Result<Scheme, String> {
        let usual_name = entry_point.to_lowercase().replace(['-', '_'], "");
        let settings = self.entry_point(entry_point);
        let address = settings.get("address").unwrap_or_default().trim_end_matches("/tcp");
        let (host, port) = address.rsplit_once(':').unwrap_or_default();

        if !["", "0.0.0.0", "[::]"].contains(&host) {
            Err(format!(
                "the entry point {entry_point} listens only on {host}, but a route is public unless it has allow="
            ))
        } else if port == "443" || HTTPS_NAMES.contains(&usual_name.as_str()) {
            Ok(Scheme::Https)
        } else if port == "80" || HTTP_NAMES.contains(&usual_name.as_str()) {
            Ok(Scheme::Http)
        } else {
            Err(format!(
                "the entry point {entry_point} may be private, but a route is public unless it has allow="
            ))
        }
    }

    pub(super) fn entry_point(&self, name: &str) -> Values {
        self.settings.section(&format!("entrypoints.{}", name.to_lowercase()))
    }

    /// Refuses TLS options that may keep clients out.
    pub(super) fn tls_options(&self, name: &str) -> Result<Values, String> {
        let key = name.trim_end_matches("@file").to_lowercase();
        let options = self.settings.section(&format!("tls.options.{key}"));

        if options.is_empty() && key != "default" {
            Err(format!(
                "the TLS options {name} may ask for client certificates, so name their file with --traefik"
            ))
        } else if options.enables("clientauth") {
            Err(format!("the TLS options {name} ask for client certificates, which a route cannot"))
        } else {
            Ok(options)
        }
    }

    pub(super) fn uses_dns_challenge(&self, resolver: &str) -> bool {
        self.settings.enables(&format!("certificatesresolvers.{}.acme.dnschallenge", resolver.to_lowercase()))
    }
}

/// Removes the provider from the name of an object that labels define.
pub(super) fn local_name(name: &str) -> String {
    name.to_lowercase().trim_end_matches("@docker").trim_end_matches("@swarm").into()
}

fn without_provider(name: &str) -> String {
    name.split_once('@').map_or(name, |(name, _)| name).to_lowercase()
}
