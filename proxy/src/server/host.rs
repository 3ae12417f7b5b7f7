//! The routes and the keys of one host name. Choosing among a name, its wildcard and the catch-all is left to `table`.

use std::collections::HashMap;
use std::sync::Arc;

use http::HeaderMap;
use identity::web::Bundle;
use proto::model::{Route, Sensitive, Tls};
use proto::route::HostKeys;
use rustls::sign::CertifiedKey;

use super::error::Error;
use super::options::gate::Gate;
use super::split::Split;
use super::target::Target;

#[derive(Default)]
pub struct Host {
    by_path: HashMap<String, Split>,
    /// No route of the host has a longer path.
    max_path_bytes: usize,
    /// The gates of all routes of the host, once for each service that has them.
    pub gates: Vec<Arc<Gate>>,
    pem: Sensitive<Vec<u8>>,
    key: Option<Arc<CertifiedKey>>,
    key_authorization: String,
}

impl Host {
    pub fn find(&self, path: &str) -> Option<&Split> {
        let reachable = &path[..path.floor_char_boundary(self.max_path_bytes + 1)];
        let ends = std::iter::once(reachable.len()).chain(reachable.rmatch_indices('/').map(|(end, _)| end));
        let mut prefixes = ends.filter(|end| matches!(path.as_bytes().get(*end), None | Some(b'/')));
        prefixes.find_map(|end| self.by_path.get(&path[..end]))
    }

    pub fn add(&mut self, target: &Arc<Target>) {
        self.max_path_bytes = self.max_path_bytes.max(target.route.path.len());
        self.gates.extend_from_slice(&target.gates);
        self.by_path.entry(target.route.path.clone()).or_default().add(target.clone());
    }

    pub fn remove(&mut self, target: &Arc<Target>) {
        for gate in &target.gates {
            if let Some(index) = self.gates.iter().position(|known| Arc::ptr_eq(known, gate)) {
                self.gates.swap_remove(index);
            }
        }

        let Some(split) = self.by_path.get_mut(&target.route.path) else { return };
        split.remove(target);
        if split.is_empty() {
            self.by_path.remove(&target.route.path);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.by_path.is_empty()
    }

    pub fn certificate(&self, default: Option<&Arc<CertifiedKey>>) -> Option<Arc<CertifiedKey>> {
        if self.uses_default_certificate() { default.cloned() } else { self.key.clone() }
    }

    pub fn key_authorization(&self, token: &str) -> Option<String> {
        (self.key_authorization.split_once('.')?.0 == token).then(|| self.key_authorization.clone())
    }

    pub const fn has_challenge(&self) -> bool {
        !self.key_authorization.is_empty()
    }

    fn routes(&self) -> impl Iterator<Item = &Route> {
        self.by_path.values().flat_map(Split::routes)
    }

    fn uses_default_certificate(&self) -> bool {
        !self.routes().any(|route| route.tls.has_own_certificate())
            && self.routes().any(|route| route.tls == Tls::Default)
    }

    /// Until its first certificate is issued, a site without protections stays with the proxy that has served it.
    pub fn is_moving_in(&self) -> bool {
        self.key.is_none()
            && self.routes().all(|route| route.tls.has_own_certificate() && !route.is_protected())
    }

    /// A connection that is passed through would skip the routes of all other paths.
    pub fn passthrough(&self) -> Option<Arc<Target>> {
        if self.routes().any(|route| route.tls != Tls::Passthrough) {
            return None;
        }
        self.by_path.get("")?.choose(&HeaderMap::new()).cloned()
    }

    pub fn set_keys(&mut self, keys: &HostKeys) -> Result<(), Error> {
        self.key_authorization.clone_from(&keys.key_authorization);
        if *self.pem.expose() == keys.pem {
            return Ok(());
        }

        self.pem = Sensitive::new(keys.pem.clone());
        self.key = None;
        // It is empty until the certificate is issued.
        if !keys.pem.is_empty() {
            self.key = Some(Bundle::from_pem(&keys.pem).map_err(Error::Certificate)?.key);
        }
        Ok(())
    }
}
