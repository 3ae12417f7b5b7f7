//! Errors and warnings name the file, the line and the key, and say what to do.

use crate::{load, load_with, options, web};

#[track_caller]
fn assert_refused(file: &str, expected: &str) {
    assert_eq!(load(file).project, Err(expected.into()));
}

#[test]
fn a_misspelled_word_gets_the_nearest_known_one() {
    for (keys, error) in [
        ("enviroment: []", r#"enviroment: unknown key; did you mean "environment"?"#),
        ("Depends-On: []", r#"Depends-On: unknown key; did you mean "depends_on"?"#),
        ("deploy: {replica: 2}", r#"deploy.replica: unknown key; did you mean "replicas"?"#),
        ("colour: red", "colour: unknown key"),
        ("depends_on: [wbe]", r#"depends_on[0]: there is no service "wbe"; did you mean "web"?"#),
        ("cgroup: hots", r#"cgroup: expected one of host, private, found "hots"; did you mean "host"?"#),
        ("extends: we", r#"extends: this file has no service "we"; did you mean "web"?"#),
    ] {
        assert_refused(&web(keys), &format!("compose.yaml:4: services.web.{error}"));
    }
    assert_refused(
        "web:\n  image: nginx",
        r#"compose.yaml:1: web: unknown key; if this is a service, put it under "services""#,
    );
}

#[test]
fn an_invalid_value_is_named() {
    for (keys, error) in [
        ("ports: [80, http]", r#"ports[1]: "http" is not a port"#),
        ("ports: ['1-2:3-5']", "ports[0]: the ranges 1-2 and 3-5 differ in length"),
        ("ports: [{published: 80}]", r#"ports[0]: the key "target" is missing"#),
        ("ports: ['localhost:1:2']", r#"ports[0]: "localhost" is not an IP address"#),
        (
            "volumes: ['data:/data']",
            r#"volumes[0]: "data" is not declared under the top-level key "volumes""#,
        ),
        ("volumes: {a: b}", "volumes: expected a list, found a mapping"),
        ("environment: [A: 1]", "environment[0]: expected KEY=VALUE, found a mapping"),
        (
            "stop_grace_period: 10",
            r#"stop_grace_period: expected a duration such as 10s or 1h30m, found "10""#,
        ),
        ("mem_limit: lots", r#"mem_limit: "lots" is not a size"#),
        ("scale: -1", "scale: -1 is negative"),
        ("command: echo 'a", "command: the command lacks a closing '"),
        ("user: ${ID:?ask the operator}", "user: the variable ID needs a value: ask the operator"),
        ("user: ${ID", "user: ${ is not closed; write $$ for a literal $"),
        ("user: !overide a", r#"user: unknown tag "!overide""#),
        ("image: again", "image: this key is already at compose.yaml:3: services.web.image"),
        ("env_file: missing.env", "env_file: cannot read missing.env"),
        ("extends: {file: 'https://example.com/a.yaml', service: a}", "extends.file: only local files"),
    ] {
        let found = load(&web(keys)).project.unwrap_err();
        assert!(found.starts_with(&format!("compose.yaml:4: services.web.{error}")), "{keys}: {found}");
    }
    let found = load(&web("user: 'a\nuts: b")).project.unwrap_err();
    assert!(found.starts_with("compose.yaml:4: invalid YAML: "), "{found}");
}

#[test]
fn keys_that_contradict_each_other_are_refused() {
    for (keys, error) in [
        (
            "networks: [default]\nnetwork_mode: host",
            r#""networks" and "network_mode" cannot be used together"#,
        ),
        ("container_name: web\nscale: 2", "a service with a container_name can have only one replica"),
        (
            "deploy: {replicas: 2}\nscale: 3",
            "differs from that at compose.yaml:4: services.web.deploy.replicas",
        ),
        ("build: {platforms: [linux/amd64]}\nplatform: linux/arm64", "missing from build.platforms"),
        ("tmpfs: /a\nvolumes: [/a]", "/a is already mounted at compose.yaml:4: services.web.tmpfs"),
    ] {
        let found = load(&web(keys)).project.unwrap_err();
        assert!(
            found.starts_with("compose.yaml:5: services.web.") && found.contains(error),
            "{keys}: {found}"
        );
    }
}

#[test]
fn an_external_object_has_only_one_name() {
    let error = load("volumes: {data: {name: a, external: {name: b}}}").project.unwrap_err();
    assert!(
        error.starts_with(r#"compose.yaml:1: volumes.data.external.name: the key "name" has another value"#),
        "{error}"
    );
}

#[test]
fn an_error_is_reported_where_the_value_was_written() {
    assert_refused(
        "x-common: &common\n  tty: maybe\nservices:\n  web:\n    <<: *common",
        r#"compose.yaml:2: x-common.tty: expected true or false, found "maybe""#,
    );
    let files = [
        ("/shop/compose.yaml", "include: [db/db.yaml]"),
        ("/shop/db/db.yaml", "services:\n  db:\n    extends: {file: base.yaml, service: base}"),
        ("/shop/db/base.yaml", "services:\n  base:\n    image: db\n    networks: [back]"),
    ];
    let error = load_with(&options(), &files).project.unwrap_err();
    assert!(
        error.starts_with(r#"db/base.yaml:4: services.base.networks[0]: "back" is not declared"#),
        "{error}"
    );
}

#[test]
fn a_dependency_must_be_able_to_start_first() {
    assert_refused(
        "services:\n  a: {image: a, depends_on: [b]}\n  b: {image: a, links: [c]}\n  c: {image: a, depends_on: [b]}",
        "compose.yaml:4: services.c.depends_on[0]: the services depend on each other in a circle: b → c → b",
    );
    let error = load("services: {a: {image: a, depends_on: [b]}, b: {image: a, profiles: [debug]}}")
        .project
        .unwrap_err();
    assert!(error.contains(r#"the service "b" is disabled; activate the profile debug"#), "{error}");
    assert!(load(&web("depends_on: {debug: {required: false}}")).project.is_ok());
}

#[test]
fn what_is_lost_or_guessed_gets_a_warning() {
    let keys = "command: migrate && serve\nenvironment: {PYTHON: 3.10}\nuser: $ID\nvolumes: ['/a:/a:noexec']";
    let loaded = load(&web(keys));
    assert_eq!(loaded.project.unwrap()["services"]["web"]["command"], serde_json::json!(["migrate"]));
    assert_eq!(
        loaded.warnings,
        [
            "compose.yaml:6: services.web.user: the variable ID is not set, so it is empty",
            "compose.yaml:4: services.web.command: the command ends before '&', because no shell runs it; use sh -c '…'",
            "compose.yaml:5: services.web.environment.PYTHON: YAML reads this value as a number, which changes its text; put it in quotes",
            "compose.yaml:7: services.web.volumes[0]: the mount option \"noexec\" is unknown and has no effect",
        ]
    );
}

#[test]
fn a_no_break_space_is_pointed_out() {
    for keys in ["user:\u{a0}www", "\u{a0}\u{a0}user: www", "x-a:\n-\u{a0}b"] {
        assert!(
            load(&web(keys)).warnings[0].ends_with("no-break space as text; use an ordinary space"),
            "{keys}"
        );
    }
    assert!(load(&web("user: 'note:\u{a0}www' # note:\u{a0}")).warnings.is_empty());
}

#[test]
fn an_error_in_a_file_of_variables_does_not_show_values() {
    for (variables, error) in [
        ("A=1\n\nB='sesame\n", ".env:3: B: the quote ' is not closed"),
        ("A=\"1\n2\"\nopen sesame", ".env:3: expected NAME=value, but a name cannot contain ' '"),
        ("A=sesame${", ".env:1: A: ${ is not closed; write $$ for a literal $"),
    ] {
        let files = [("/shop/compose.yaml", "services: {}"), ("/shop/.env", variables)];
        assert_eq!(load_with(&options(), &files).project, Err(error.into()));
    }
}
