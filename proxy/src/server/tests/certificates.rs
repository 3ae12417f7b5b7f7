//! Certificates, each from a CA of its own.

use std::sync::Arc;
use std::time::SystemTime;

use identity::{PrivateKey, web};
use proto::route::HostKeys;
use rustls::sign::SingleCertAndKey;
use tokio_rustls::TlsAcceptor;

use crate::server::protocol::tls_acceptor;

pub struct Certificate {
    pub root: String,
    pub keys: HostKeys,
}

impl Certificate {
    pub fn new(host: &str) -> Self {
        let key = PrivateKey::generate().unwrap();
        let root = web::new_root(&key, "root", SystemTime::now()).unwrap();
        let pem = web::sign(&root, &key, host, SystemTime::now()).unwrap();
        Self { root, keys: HostKeys { host: host.into(), pem: pem.as_bytes().into(), ..HostKeys::default() } }
    }

    pub fn acceptor(&self) -> TlsAcceptor {
        let key = web::Bundle::from_pem(&self.keys.pem).unwrap().key;
        tls_acceptor(Arc::new(SingleCertAndKey::from(key)))
    }
}
