//! Finds the login for a registry where Docker's client keeps it: in the variable `DOCKER_AUTH_CONFIG`, in
//! `config.json`, or with a credential helper that `config.json` names.
//!
//! Addresses are compared as registries and not as texts, since people and programs write them in many ways.

mod credential_helper;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

use std::iter;
use std::path::PathBuf;

use anyhow::{Context as _, Error, Result};
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, PAD, URL_SAFE};
use base64::{Engine as _, alphabet};
use proto::model::Registry;
use serde_json::{Map, Value};

use super::text_file;

/// The address under which Docker's client keeps the login for the Docker Hub.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";
/// Addresses with these ends have the tokens with which Docker's client renews that login.
const RENEWAL: [&str; 2] = ["/access-token", "/refresh-token"];
/// Base64 that may lack the padding at its end.
const UNPADDED: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_padding_mode(DecodePaddingMode::Indifferent));

/// Finds the login for the registry of `image`. Returns it as the API expects it: a JSON object in base64.
pub fn find(image: &str) -> Result<Option<String>> {
    let registry = Registry::of_image(image);
    let login_in =
        |text: &[u8]| parse(text).and_then(|config| login(&config, &registry, credential_helper::ask));
    if let Some(text) = std::env::var_os("DOCKER_AUTH_CONFIG")
        && let Some(login) =
            login_in(text.as_encoded_bytes()).context("the environment variable DOCKER_AUTH_CONFIG")?
    {
        return Ok(Some(encode(login, &registry)));
    }
    let path = config_file()?;
    let text = match std::fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let login = login_in(&text).with_context(|| path.display().to_string())?;
    Ok(login.map(|login| encode(login, &registry)))
}

/// Returns the logins for all registries that `config.json` names, as a build expects them. Those that cannot be read are left
/// out, since the build may not need them.
pub fn all() -> String {
    let of_variable = std::env::var_os("DOCKER_AUTH_CONFIG").map(std::ffi::OsString::into_encoded_bytes);
    let texts = of_variable.into_iter().chain(config_file().ok().and_then(|path| std::fs::read(path).ok()));
    let mut logins = Map::new();
    for config in texts.filter_map(|text| parse(&text).ok()) {
        let listed =
            ["auths", "credHelpers"].into_iter().filter_map(|name| member(&config, name)?.as_object());
        for registry in listed.flat_map(Map::keys).map(|address| Registry::at(address)) {
            if let Ok(Some(login)) = login(&config, &registry, credential_helper::ask) {
                logins.entry(usual_address(&registry)).or_insert(login);
            }
        }
    }
    URL_SAFE.encode(Value::Object(logins).to_string())
}

fn config_file() -> Result<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let folder = variable("DOCKER_CONFIG").or_else(|| variable("HOME").map(|home| home.join(".docker")));
    Ok(folder.context("neither DOCKER_CONFIG nor HOME is set")?.join("config.json"))
}

/// Parses a configuration. An empty one has no logins.
fn parse(text: &[u8]) -> Result<Value> {
    let text = text_file::decode(text).map_err(Error::msg)?;
    if text.trim().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_str(&text).context("it is not valid JSON")
}

/// Finds a login in `config.json`. `ask` asks a credential helper for the login at an address.
fn login(
    config: &Value,
    registry: &Registry,
    ask: impl Fn(&str, &str) -> Result<Option<Value>>,
) -> Result<Option<Value>> {
    if let Some(helper) = helper(config, registry) {
        let usual = usual_address(registry);
        let others = entries(config, "auths", registry).into_iter().map(|(address, _)| address);
        for address in iter::once(usual.as_str()).chain(others.filter(|address| *address != usual)) {
            let login = ask(helper, address)?;
            if login.is_some() {
                return Ok(login);
            }
        }
    }
    stored_login(config, registry)
}

/// The credential helper for a registry: its own, or that for all registries. An empty name means none.
fn helper<'a>(config: &'a Value, registry: &Registry) -> Option<&'a str> {
    let own = entries(config, "credHelpers", registry).first().map(|(_, helper)| *helper);
    let helper = own.or_else(|| member(config, "credsStore"))?.as_str()?;
    (!helper.is_empty()).then_some(helper)
}

/// Finds a login in `auths`.
fn stored_login(config: &Value, registry: &Registry) -> Result<Option<Value>> {
    let mut logins = entries(config, "auths", registry).into_iter().map(|(address, entry)| {
        read_entry(entry).with_context(|| format!("the login for {address} cannot be read"))
    });
    logins.find_map(Result::transpose).transpose()
}

/// Reads an entry of `auths`. If a credential helper has the login, the entry is empty.
fn read_entry(entry: &Value) -> Result<Option<Value>> {
    let text = |name: &str| member(entry, name).and_then(Value::as_str).unwrap_or_default();
    let (username, password) = match text("auth") {
        "" => (text("username").to_owned(), text("password").to_owned()),
        auth => decode(auth).context("\"auth\" must be <user name>:<password> in base64")?,
    };
    let tokens = [("identitytoken", text("identitytoken")), ("registrytoken", text("registrytoken"))];
    Ok(new_login([("username", &*username), ("password", &*password)].into_iter().chain(tokens)))
}

fn decode(auth: &str) -> Option<(String, String)> {
    // Long texts in base64 are often broken into lines.
    let auth: String = auth.split_whitespace().collect();
    let pair = String::from_utf8(UNPADDED.decode(auth).ok()?).ok()?;
    let (username, password) = pair.split_once(':')?;
    Some((username.to_owned(), password.trim_matches('\0').to_owned()))
}

/// Makes a login from those members that are not empty. `None`: all are empty.
fn new_login<'a>(members: impl IntoIterator<Item = (&'a str, &'a str)>) -> Option<Value> {
    let members = members.into_iter().filter(|(_, value)| !value.is_empty());
    let members: Map<String, Value> = members.map(|(name, value)| (name.to_owned(), value.into())).collect();
    (!members.is_empty()).then_some(Value::Object(members))
}

fn encode(mut login: Value, registry: &Registry) -> String {
    login["serveraddress"] = usual_address(registry).into();
    URL_SAFE.encode(login.to_string())
}

/// The address under which Docker's client keeps the login for a registry.
fn usual_address(registry: &Registry) -> String {
    if registry.is_docker_hub() { DOCKER_HUB.to_owned() } else { registry.to_string() }
}

/// The entries for a registry in a member of `config`, the one with the usual address first.
fn entries<'a>(config: &'a Value, name: &str, registry: &Registry) -> Vec<(&'a str, &'a Value)> {
    let all = member(config, name).and_then(Value::as_object).into_iter().flatten();
    let all = all.map(|(address, entry)| (address.as_str(), entry));
    let is_login = |address: &str| !RENEWAL.iter().any(|end| address.ends_with(end));
    let mut entries: Vec<_> =
        all.filter(|(address, _)| Registry::at(address) == *registry && is_login(address)).collect();
    let usual = usual_address(registry);
    entries.sort_by_key(|(address, _)| *address != usual);
    entries
}

/// A member of a JSON object. As in Docker's client, upper and lower case are the same.
fn member<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let mut members = object.as_object()?.iter();
    members.find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;
    use swarm_client::service_image::registry_of;

    use super::*;

    fn auth(user: &str) -> Value {
        json!({ "auth": STANDARD.encode(format!("{user}:pw")) })
    }

    /// The login for the registry of `image`. The helper `keys` has one at the address `at`.
    fn find_in(config: &Value, image: &str, at: &str) -> Option<Value> {
        let ask = |helper: &str, address: &str| {
            assert_eq!(helper, "keys");
            Ok((address == at).then(|| json!({ "username": "kept" })))
        };
        login(config, &Registry::of_image(image), ask).unwrap()
    }

    fn user_in(config: &Value, image: &str) -> Option<String> {
        find_in(config, image, "").map(|login| login["username"].as_str().unwrap().to_owned())
    }

    #[test]
    fn each_way_to_write_an_image_finds_its_login() {
        let config = json!({ "auths": {
            "https://index.docker.io/v1/": auth("hub"),
            "https://index.docker.io/v1/refresh-token": auth("renewal"),
            "https://Registry.example/v2/": auth("url"),
            "registry.example:5000": auth("port"),
        }});
        for (image, user) in [
            ("nginx", "hub"),
            ("me/app", "hub"),
            ("docker.io/me/app", "hub"),
            ("index.docker.io/me/app", "hub"),
            ("registry.example/app", "url"),
            ("registry.example:443/app:1", "url"),
            ("REGISTRY.example:5000/app", "port"),
        ] {
            assert_eq!(user_in(&config, image).as_deref(), Some(user), "{image}");
        }
        assert_eq!(user_in(&config, "other.example/app"), None);
    }

    #[test]
    fn a_login_is_read_in_each_form() {
        let pair = json!({ "username": "me", "password": "a:b" });
        for (entry, expected) in [
            (json!({ "auth": STANDARD.encode("me:a:b") }), pair.clone()),
            (json!({ "AUTH": " bWU6\nYTpi\n" }), pair.clone()),
            (json!({ "auth": "dXNlcjpwdw" }), json!({ "username": "user", "password": "pw" })),
            (pair.clone(), pair),
            (
                json!({ "auth": STANDARD.encode("me:"), "identitytoken": "id" }),
                json!({ "username": "me", "identitytoken": "id" }),
            ),
            (json!({ "registrytoken": "bearer" }), json!({ "registrytoken": "bearer" })),
        ] {
            assert_eq!(read_entry(&entry).unwrap(), Some(expected), "{entry}");
        }
        assert_eq!(read_entry(&json!({})).unwrap(), None);
        let config = json!({ "auths": { "registry.example": { "auth": "???" } } });
        let error = stored_login(&config, &Registry::at("registry.example")).unwrap_err();
        assert!(format!("{error:#}").contains("registry.example"), "{error:#}");
    }

    #[test]
    fn credential_helpers_are_asked_before_the_file() {
        let image = "registry.example/app";
        let kept = Some(json!({ "username": "kept" }));
        let of_all = json!({ "auths": { "registry.example": {} }, "credsStore": "keys" });
        assert_eq!(find_in(&of_all, image, "registry.example"), kept);
        assert_eq!(find_in(&of_all, "me/app", DOCKER_HUB), kept);
        assert_eq!(find_in(&of_all, image, "elsewhere.example"), None);
        let of_one = json!({ "credHelpers": { "registry.example": "keys" }, "credsStore": "others" });
        assert_eq!(find_in(&of_one, image, "registry.example"), kept);
        // The helper knows the login by the address that was used for it.
        let by_url = json!({ "auths": { "https://registry.example": {} }, "credsStore": "keys" });
        assert_eq!(find_in(&by_url, image, "https://registry.example"), kept);
        let none = json!({ "auths": { "registry.example": auth("file") }, "credsStore": "keys",
                           "credHelpers": { "registry.example": "" } });
        assert_eq!(user_in(&none, image).as_deref(), Some("file"));
    }

    #[test]
    fn a_login_names_its_registry() {
        let login = encode(json!({ "username": "me" }), &Registry::at("registry.example"));
        assert_eq!(registry_of(&login), Some(Registry::at("registry.example")));
        let login = encode(json!({ "username": "me" }), &Registry::of_image("nginx"));
        assert_eq!(registry_of(&login), Some(Registry::of_image("me/app")));
        assert_eq!(registry_of(&STANDARD.encode("{}")), None);
        assert_eq!(registry_of(""), None);
    }

    #[test]
    fn configurations_are_read_as_editors_save_them() {
        assert_eq!(parse(b"\xef\xbb\xbf{}").unwrap(), json!({}));
        assert_eq!(parse(b"\xff\xfe{\0}\0").unwrap(), json!({}));
        assert_eq!(parse(b" \n").unwrap(), Value::Null);
        assert!(parse(b"{").is_err());
    }
}
