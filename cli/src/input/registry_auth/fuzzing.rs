//! The properties of the parser for `config.json`. No credential helper is started.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fuzz_target::{Target, encodings, texts};
use proto::model::Registry;
use serde_json::{Value, json};
use swarm_client::service_image::registry_of;

use super::{DOCKER_HUB, encode, login, parse};

pub const CONFIG_JSON: Target = Target { name: "config-json", seeds, check };

fn seeds() -> Vec<Vec<u8>> {
    let configs = [
        json!({ "auths": { DOCKER_HUB: { "auth": STANDARD.encode("me:secret") }, "a.example": {} } }),
        json!({ "auths": { "docker.io": { "username": "me", "password": "secret" } }, "credsStore": "a" }),
        json!({ "auths": { "docker.io": { "identitytoken": "t" } }, "credHelpers": { "docker.io": "b" } }),
    ];
    texts(&configs.map(|config| config.to_string()))
}

fn find(file: &[u8], registry: &Registry) -> Option<Value> {
    let helper = |_: &str, address: &str| {
        assert_eq!(Registry::at(address), *registry, "a helper is asked about another registry");
        Ok(None)
    };
    login(&parse(file).ok()?, registry, helper).ok()?
}

/// A login is the same after it was stored again in any encoding, and it is only for its own registry.
fn check(input: &[u8]) -> Option<()> {
    let hub = Registry::of_image("nginx");
    let login = find(input, &hub)?;
    for file in encodings(&json!({ "auths": { DOCKER_HUB: login } }).to_string()) {
        assert_eq!(find(&file, &hub).as_ref(), Some(&login));
        assert_eq!(find(&file, &Registry::at("docker.io.example")), None);
    }
    assert_eq!(registry_of(&encode(login, &hub)), Some(hub));
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_password_is_read_from_auth(username in "[a-z@.]{1,9}", password in "[ -~é]{1,20}") {
            let auth = STANDARD.encode(format!("{username}:{password}"));
            for auth in [&auth, auth.trim_end_matches('=')] {
                let file = json!({ "auths": { "https://a.example/v2/": { "auth": auth } } }).to_string();
                let login = find(file.as_bytes(), &Registry::of_image("a.example/app"));
                prop_assert_eq!(login, Some(json!({ "username": username, "password": password })));
            }
        }
    }
}
