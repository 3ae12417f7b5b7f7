//! The properties of the reader of credentials.

use fuzz_target::{Target, texts};

use crate::credentials::Credentials;

pub const TARGETS: &[Target] = &[Target { name: "dns-credentials", seeds, check }];

fn seeds() -> Vec<Vec<u8>> {
    texts(&[
        "export TOKEN=0123456789abcdef0123456789abcdef # for the shop's zone\n- TTL=60",
        "KEY: '{\n\"private\": \"0123456789abcdef0123456789abcdef\"\n}'",
    ])
}

/// Each variable fits into an environment, and is read back from its quoted form.
fn check(input: &[u8]) -> Option<()> {
    for (name, value) in Credentials::parse(input).ok()?.variables() {
        assert!(!name.contains(['=', '\0']) && !value.contains('\0'));

        if value.len() < 1000 && value.bytes().all(|byte| byte.is_ascii_graphic()) {
            let quoted = format!("{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""));
            let read_back = Credentials::parse(quoted.as_bytes());
            assert!(read_back.is_ok_and(|it| it.variables().eq([(name, value)])));
        }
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
