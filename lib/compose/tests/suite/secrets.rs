//! Encrypted variables reach only the places that keep them secret. The stories run the real `sops`.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use compose::{Files, Project};
use sops::Encrypted;

use crate::{options, web};

const ENCRYPTED: &str =
    "PASSWORD=ENC[AES256_GCM,data:a]\nTAG_unencrypted=1\nsops_mac=ENC[AES256_GCM,data:b]\n";

/// A project whose one encrypted file has this cleartext.
struct Sealed<'a> {
    files: BTreeMap<&'a str, &'a str>,
    cleartext: &'a str,
}

impl Files for Sealed<'_> {
    fn read(&self, path: &Path) -> io::Result<String> {
        self.files.read(path)
    }

    fn decrypt(&self, _: &Encrypted) -> io::Result<Vec<u8>> {
        Ok(self.cleartext.into())
    }
}

/// Fails if a warning, an error or the printed project has the word `hunter`.
fn load(compose_file: &str, encrypted_file: &str, cleartext: &str) -> Result<Project, String> {
    let files = BTreeMap::from([("/shop/compose.yaml", compose_file), (encrypted_file, ENCRYPTED)]);
    let mut shown = String::new();
    let project = compose::load(&options(), &Sealed { files, cleartext }, &mut |it| shown += &it.to_string());

    let project = project.map_err(|error| error.to_string());
    shown += &project.as_ref().map_or_else(String::clone, |project| project.to_json().to_string());
    assert!(!shown.contains("hunter"), "{shown}");
    project
}

#[test]
fn only_the_variables_that_use_an_encrypted_value_are_secret() {
    let file = web("environment: {URL: 'db://${PASSWORD}@db', TAG: $TAG_unencrypted, MODE: plain}");
    let project = load(&file, "/shop/.env", "PASSWORD=hunter2\nTAG_unencrypted=1").unwrap();

    assert_eq!(Vec::from_iter(project.secret_variables("web")), [("URL", "db://hunter2@db")]);
    assert_eq!(project.to_json()["services"]["web"]["environment"]["TAG"], "1");
}

#[test]
fn an_encrypted_file_has_the_syntax_of_a_plain_one() {
    let cleartext = "\u{feff}A=hunter\r\nB=\"${A}2\\n\"\r\nC='$hunter'\r\nD=x$hunter\r\nEMPTY=\r\n";
    let project = load(&web("env_file: web.env"), "/shop/web.env", cleartext).unwrap();

    let expected = [("A", "hunter"), ("B", "hunter2\n"), ("C", "$hunter"), ("D", "x")];
    assert_eq!(Vec::from_iter(project.secret_variables("web")), expected);
}

#[test]
fn an_encrypted_variable_can_be_the_content_of_a_secret_but_not_of_a_config() {
    let with =
        |section| format!("{}{section}: {{a: {{environment: PASSWORD}}}}", web(&format!("{section}: [a]")));

    let project = load(&with("secrets"), "/shop/.env", "PASSWORD=hunter2").unwrap();
    assert_eq!(project.variable_of("secrets", "a"), Some("hunter2"));
    assert!(load(&with("configs"), "/shop/.env", "PASSWORD=hunter2").is_err());
}

#[test]
fn an_encrypted_variable_is_refused_anywhere_else() {
    for keys in
        ["command: [run, $PASSWORD]", "labels: [a=$PASSWORD]", "labels: [$PASSWORD=a]", "ports: [$PASSWORD]"]
    {
        let error = load(&web(keys), "/shop/.env", "PASSWORD=hunter2").err().unwrap();
        assert!(error.contains("compose.yaml:4") && error.contains("PASSWORD"), "{error}");
    }
}

#[test]
fn a_cleartext_that_cannot_be_read_is_not_quoted() {
    let error = load(&web("env_file: web.env"), "/shop/web.env", "A='hunter2").err().unwrap();
    assert!(error.contains("sops edit"), "{error}");
}
