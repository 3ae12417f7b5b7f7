//! The properties of the parsers for tokens, keys and certificates. See `docs/internals/testing.md`.
//!
//! Certificates and requests are given in DER, since the fuzzer could not see their fields through base64. Their keys
//! come from the system's randomness, so those bytes of the seeds differ between runs.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use fuzz_target::{Target, texts};
use proto::model::Role;

use crate::{JoinToken, NodeCertificate, RootCa, RootCertificate, Subject, UnlockKey, cross_sign};

pub const TARGETS: &[Target] = &[
    Target { name: "tokens", seeds: || texts(&[format!("SWMTKN-1-{:z<50}-{:a<25}", 5, 0)]), check: token },
    Target { name: "unlock-keys", seeds: unlock_key_seeds, check: unlock_key },
    Target { name: "certificates", seeds: certificate_seeds, check: certificate },
    Target { name: "signing-requests", seeds: request_seeds, check: request },
];

const LIFETIME: Duration = Duration::from_secs(86_400);

static CA: LazyLock<RootCa> = LazyLock::new(|| RootCa::generate(now()).expect("there is randomness"));

fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000)
}

fn subject() -> Subject {
    Subject { node: "node".into(), role: Role::Worker, cluster: "cluster".into() }
}

fn pem_of(tag: &str, der: &[u8]) -> String {
    pem::encode(&pem::Pem::new(tag, der))
}

/// A token has exactly one form.
fn token(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?;
    let token: JoinToken = text.parse().ok()?;
    assert_eq!(token.to_string(), text);
    assert!(token.matches_text(text));
    Some(())
}

fn unlock_key_seeds() -> Vec<Vec<u8>> {
    texts(&[UnlockKey::from_bytes(&[7; 32]).expect("a key has this length").to_string()])
}

/// A key has exactly one form, apart from white space around it.
fn unlock_key(input: &[u8]) -> Option<()> {
    let text = str::from_utf8(input).ok()?;
    assert_eq!(text.parse::<UnlockKey>().ok()?.to_string(), text.trim());
    Some(())
}

fn certificate_seeds() -> Vec<Vec<u8>> {
    let identity = CA.issue(&subject(), LIFETIME, now()).expect("the subject is valid");
    identity.certificate().chain().iter().map(|der| der.to_vec()).collect()
}

/// Line ends and text around a certificate make no difference. The root trusts only what it has signed.
fn certificate(input: &[u8]) -> Option<()> {
    let pem = pem_of("CERTIFICATE", input);
    // This call reaches the code that takes roots apart, which is otherwise behind the check of their signature.
    cross_sign::cross_sign(&input.into(), &CA.signing_certificate(), CA.key(), &[1; 20]);
    let Ok(read) = NodeCertificate::from_pem(&pem) else {
        return RootCertificate::from_pem(&pem).ok().map(drop);
    };
    let edited = format!("A note\n{}\n", pem.replace('\r', ""));
    let again = NodeCertificate::from_pem(&edited).expect("it is the same certificate");
    assert_eq!(
        (again.subject(), again.validity(), again.names()),
        (read.subject(), read.validity(), read.names())
    );
    if CA.certificate().verify(&read, now()).is_ok() {
        assert_eq!((read.subject(), read.validity().not_after), (&subject(), now() + LIFETIME));
        assert!(!read.is_ca());
    }
    Some(())
}

fn request_seeds() -> Vec<Vec<u8>> {
    let request = CA.key().signing_request().expect("the key is valid");
    vec![pem::parse(request).expect("a request is PEM").into_contents()]
}

/// A request that is accepted gets a valid certificate with the subject that the CA has chosen.
fn request(input: &[u8]) -> Option<()> {
    let chain = CA.sign(&pem_of("CERTIFICATE REQUEST", input), &subject(), LIFETIME, now()).ok()?;
    let issued = NodeCertificate::from_pem(&chain).expect("the CA has written it");
    assert_eq!(issued.subject(), &subject());
    assert!(CA.certificate().verify(&issued, now()).is_ok());
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn certificates_are_read_as_they_were_issued(
            node in "[a-z0-9]{25}", cluster in "[a-z0-9]{25}", is_manager: bool, seconds in 0..600_000_000_u64,
        ) {
            let role = if is_manager { Role::Manager } else { Role::Worker };
            let subject = Subject { node: node.into(), role, cluster: cluster.into() };
            let lifetime = Duration::from_secs(seconds);
            let issued = CA.issue(&subject, lifetime, now()).unwrap();
            let read = NodeCertificate::from_pem(issued.certificate().pem()).unwrap();
            prop_assert_eq!((read.subject(), read.validity().not_after), (&subject, now() + lifetime));
        }
    }
}
