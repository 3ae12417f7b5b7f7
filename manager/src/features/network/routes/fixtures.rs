//! The parts of a host name's certificate, for tests. Times are counted in days.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use identity::{PrivateKey, web};
use proto::model::{
    CertificateFailure, CertificateOrder, CertificateRenewal, CertificateSource, HostCertificate,
    IssuedCertificate, Sensitive,
};
use raft_store::Store;

use crate::fixtures::{cluster, put, service};

pub const HOST: &str = "shop.test";
pub const CA: &str = "https://ca.test";

pub fn day(number: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(number * 24 * 3600)
}

pub fn acme() -> CertificateSource {
    CertificateSource::Acme(CA.into())
}

/// Valid from day 10 to day 100, so its renewal is due on day 70.
pub fn issued(source: CertificateSource) -> IssuedCertificate {
    IssuedCertificate {
        source,
        pem: Sensitive::default(),
        not_before: day(10),
        not_after: day(100),
        renewal: CertificateRenewal::Regular,
        missing_issuer: None,
    }
}

/// Like `issued`, with a real certificate and key.
pub fn signed(source: CertificateSource) -> IssuedCertificate {
    let key = PrivateKey::generate().unwrap();
    let root = web::new_root(&key, "root", day(10)).unwrap();
    let pem = web::sign(&root, &key, HOST, day(10)).unwrap();
    IssuedCertificate { pem: Sensitive::new(pem.as_bytes().into()), ..issued(source) }
}

pub fn order() -> CertificateOrder {
    CertificateOrder { directory: CA.into(), ..CertificateOrder::default() }
}

pub fn failure(source: CertificateSource, retry_day: Option<u64>) -> CertificateFailure {
    CertificateFailure {
        source,
        reason: "refused".into(),
        retry_at: retry_day.map(day),
        ..Default::default()
    }
}

/// A swarm in which each host has a route, and a certificate from ACME.
pub async fn store_with(hosts: &[&str]) -> Store {
    let store = Store::in_memory();
    let mut cluster = cluster();
    cluster.spec.acme.directory = CA.into();
    cluster.spec.acme.email = "ops@shop.test".into();
    put(&store, [cluster]).await;

    let mut service = service(1, &[]);
    for &host in hosts {
        Arc::make_mut(&mut service.spec).routes.push(format!("{host}:80,tls=acme").parse().unwrap());
        put(&store, [HostCertificate { issued: Some(signed(acme())), ..HostCertificate::new(host.into()) }])
            .await;
    }
    put(&store, [service]).await;
    store
}
