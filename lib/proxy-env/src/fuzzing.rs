//! The properties of the reader of `NO_PROXY`.

use fuzz_target::{Target, texts};

use crate::exceptions::Exceptions;

pub const TARGETS: &[Target] = &[Target { name: "no-proxy", seeds, check }];

fn seeds() -> Vec<Vec<u8>> {
    texts(&["*", "*.corp.test, .a.test,registry.corp:5000", "10.0.0.0/8,[fd00::1]:5000,fd00::2"])
}

/// No entry hides another one, or sends requests for this machine to a proxy.
fn check(input: &[u8]) -> Option<()> {
    let list = str::from_utf8(input).ok()?;
    let exceptions = Exceptions::parse(&format!("{list},last.test"));

    for url in ["https://last.test", "http://localhost:5000"] {
        assert!(exceptions.contains(&url.parse().expect("this is a URL")), "{url}");
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
