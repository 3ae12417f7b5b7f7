//! The properties of targets' URLs. Nothing is sent.

use fuzz_target::{Target, texts};

use super::receiver;

pub const URLS: Target = Target { name: "notify-urls", seeds: || texts(SEEDS), check: url };

const SEEDS: &[&str] = &[
    "https://:s3cret@ntfy.example.test/s3cret?priority=2",
    "smtp://me%40example.test:s3cret@mail.example.test:587?from=a@example.test&to=b+c@example.test,d@example.test",
    "smtp://[::1]?from=s3cret@example.test&to=s3cret@example.test&tls=none",
];

/// No error repeats a secret, and a URL is valid for the kind that was inferred from it.
fn url(input: &[u8]) -> Option<()> {
    let url = str::from_utf8(input).ok()?;
    let checked = receiver::check(url, None);
    let kind = checked.inspect_err(|error| assert!(!error.to_string().contains("s3cret"))).ok()?;

    assert_eq!(receiver::check(url, Some(kind)).ok(), Some(kind));
    Some(())
}
