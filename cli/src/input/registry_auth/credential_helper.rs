//! Asks a credential helper for a login. Such a program keeps logins outside of `config.json`, in a keychain for
//! example.
//!
//! `docker-credential-<name> get` reads the address of the registry and writes the login as JSON.

use std::io::{ErrorKind, Read as _, Write as _};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::{member, new_login};

/// The answer of all helpers if they have no login for the address.
const NOT_FOUND: &str = "credentials not found in native keychain";
/// The user name that marks an identity token.
const TOKEN: &str = "<token>";
const MAX_ANSWER_BYTES: u64 = 1 << 20;

pub fn ask(helper: &str, address: &str) -> Result<Option<Value>> {
    let program = format!("docker-credential-{helper}");
    let answer = run(Command::new(&program).arg("get"), address);
    answer.with_context(|| format!("the credential helper {program} gives no login for {address}"))
}

fn run(command: &mut Command, address: &str) -> Result<Option<Value>> {
    let mut process = match command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => bail!("it is not in PATH"),
        process => process.context("it cannot be started")?,
    };
    if let Some(mut input) = process.stdin.take() {
        // A helper that does not read the address says why in its answer.
        let _ = input.write_all(address.as_bytes());
    }
    let mut answer = Vec::new();
    let output = process.stdout.take().map(|output| output.take(MAX_ANSWER_BYTES));
    let read = output.map(|mut output| output.read_to_end(&mut answer));
    let status = process.wait()?;
    read.transpose()?;
    if status.success() {
        return parse(&answer);
    }
    let reason = String::from_utf8_lossy(&answer);
    match reason.trim().lines().next() {
        Some(NOT_FOUND) => Ok(None),
        Some(reason) => bail!("{reason}"),
        None => bail!("{status}"),
    }
}

fn parse(answer: &[u8]) -> Result<Option<Value>> {
    let answer: Value = serde_json::from_slice(answer).context("its answer is not valid JSON")?;
    let text = |name: &str| member(&answer, name).and_then(Value::as_str).unwrap_or_default();
    Ok(match (text("Username"), text("Secret")) {
        (TOKEN, token) => new_login([("identitytoken", token)]),
        (username, password) => new_login([("username", username), ("password", password)]),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn helpers_answer_with_a_login_or_a_reason() {
        let answer = |script: &str| run(Command::new("sh").args(["-c", script]), "registry.example");
        let login = r#"read -r address; printf '{"Username": "%s", "Secret": "pw"}' "$address""#;
        let expected = json!({ "username": "registry.example", "password": "pw" });
        assert_eq!(answer(login).unwrap(), Some(expected));
        let token = r#"echo '{"ServerURL": "x", "Username": "<token>", "Secret": "id"}'"#;
        assert_eq!(answer(token).unwrap(), Some(json!({ "identitytoken": "id" })));
        assert_eq!(answer(&format!("echo '{NOT_FOUND}'; exit 1")).unwrap(), None);
        for (script, reason) in [
            ("echo 'the keychain is locked'; exit 1", "the keychain is locked"),
            ("exit 3", "exit status: 3"),
            ("echo pw", "its answer is not valid JSON"),
        ] {
            assert_eq!(answer(script).unwrap_err().to_string(), reason);
        }
        let error = format!("{:#}", ask("that-is-not-installed", "registry.example").unwrap_err());
        assert!(error.contains("docker-credential-that-is-not-installed"), "{error}");
    }
}
