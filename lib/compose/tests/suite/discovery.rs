//! The loader finds a project's files, variables and name.

use compose::Options;

use crate::{load_with, options};

const FILE: &str = "services: {web: {image: '${IMAGE:-none}'}}";

#[test]
fn the_nearest_compose_file_above_is_used_with_its_override_and_variables() {
    let files = [
        ("/compose.yaml", "broken: ["),
        ("/shop/compose.yaml", FILE),
        ("/shop/docker-compose.yml", "broken: ["),
        ("/shop/compose.override.yaml", "services: {web: {user: www}}"),
        ("/shop/.env", "IMAGE=nginx"),
    ];
    let loaded = load_with(&Options { working_directory: "/shop/src/api".into(), ..options() }, &files);
    let project = loaded.project.unwrap();
    let web = &project["services"]["web"];
    assert_eq!([&project["name"], &web["image"], &web["user"]], ["shop", "nginx", "www"]);
    assert_eq!(
        loaded.warnings,
        ["/shop/docker-compose.yml: this file is not used, because /shop/compose.yaml exists"]
    );
}

#[test]
fn the_environment_takes_precedence_over_files_and_named_files_replace_the_default() {
    let files =
        [("/shop/compose.yaml", FILE), ("/shop/.env", "IMAGE=a"), ("/shop/b", "IMAGE=b"), ("/shop/c", "")];
    let image = |options| load_with(&options, &files).project.unwrap()["services"]["web"]["image"].take();
    assert_eq!(image(options()), "a");
    assert_eq!(image(Options { env_files: vec![".env".into(), "b".into()], ..options() }), "b");
    assert_eq!(image(Options { env_files: vec!["c".into()], ..options() }), "none");
    assert_eq!(
        image(Options { environment: [("IMAGE".into(), "shell".into())].into(), ..options() }),
        "shell"
    );
}

#[test]
fn the_name_comes_from_the_option_the_variable_the_key_or_the_directory() {
    let name = |option: Option<&str>, variables, key| {
        let options =
            Options { name: option.map(String::from), files: vec!["My App.2/a.yaml".into()], ..options() };
        let file = format!("{{services: {{}}, name: '{key}'}}");
        let loaded =
            load_with(&options, &[("/shop/My App.2/a.yaml", &file), ("/shop/My App.2/.env", variables)]);
        loaded.project.map(|project| project["name"].as_str().unwrap().to_owned())
    };
    assert_eq!(name(Some("option"), "COMPOSE_PROJECT_NAME=variable", "key").unwrap(), "option");
    assert_eq!(name(None, "COMPOSE_PROJECT_NAME=variable", "key").unwrap(), "variable");
    assert_eq!(name(None, "STAGE=test", "Key-$STAGE").unwrap(), "key-test");
    assert_eq!(name(None, "", "").unwrap(), "myapp2");
    assert!(name(Some("a/b"), "", "").unwrap_err().starts_with(r#""a/b" is not a valid project name"#));
}

#[test]
fn a_missing_or_empty_file_is_an_error() {
    let error = |files| load_with(&options(), files).project.unwrap_err();
    assert_eq!(error(&[]), "there is no compose.yaml in /shop or in a directory above it");
    assert_eq!(error(&[("/shop/compose.yml", "# nothing yet\n")]), "compose.yml: the file is empty");
}
