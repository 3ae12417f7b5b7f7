//! `swarmctl stack config` reads a project as Docker Compose does.
//!
//! Each directory in `projects/` holds what Compose 5.5.1 prints for it, in `expected.json`. Where Compose is installed, that
//! file is checked too.

use std::fs;
use std::path::Path;

use e2e::{Output, program, run};
use serde_json::{Value, json};

const PROJECTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stories/stacks/projects");

/// Runs a script in `directory`, with `HOME` as its only variable. `$1` is `command`.
fn sh(directory: &Path, script: &str, command: &str) -> Output {
    let directory = directory.to_str().unwrap();
    run("env", &["-i", "-C", directory, "HOME=/home/ada", "/bin/sh", "-c", script, "sh", command])
}

fn swarmctl(directory: &Path, script: &str) -> Output {
    sh(directory, &script.replace("swarmctl", "\"$1\""), &program("swarmctl"))
}

fn project(output: Output) -> Value {
    serde_json::from_str(&output.ok().replace(PROJECTS, "/projects")).unwrap()
}

#[test]
fn config_prints_what_compose_prints() {
    // Version 1, which Debian has, cannot print JSON.
    let compose =
        run("sh", &["-c", "docker-compose config --help | grep -q -e --format && command -v docker-compose"]);
    for name in ["all-keys", "included", "merged", "old-dialect", "variables"] {
        let directory = Path::new(PROJECTS).join(name);
        let expected: Value =
            serde_json::from_slice(&fs::read(directory.join("expected.json")).unwrap()).unwrap();
        let assert_expected = |script: &str, command: &str| {
            let found = project(sh(&directory, script, command));
            assert!(found == expected, "{name}: `{script}` differs from expected.json:\n{found:#}");
        };
        assert_expected("$1 stack config --format json", &program("swarmctl"));
        assert_expected("$1 stack config | $1 stack config -c - --format json", &program("swarmctl"));
        if compose.succeeded() {
            let compose = compose.stdout.trim();
            assert_expected("$1 config --format json", compose);
            assert_expected(
                &format!("{} stack config | $1 -f - config --format json", program("swarmctl")),
                compose,
            );
        }
    }
}

#[test]
fn config_takes_files_variables_profiles_and_a_name() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &[u8]| fs::write(directory.path().join(name), text).unwrap();
    // As editors on Windows save files.
    write(
        "a.yml",
        "\u{feff}services:\r\n  a:\r\n    image: app\r\n    command: echo ${WORD} ${NONE} end\r\n".as_bytes(),
    );
    write(".env", &Vec::from_iter("\u{feff}WORD=hello\r\n".encode_utf16().flat_map(u16::to_le_bytes)));
    write("b.yml", b"services: {b: {image: app, profiles: [debug], volumes: ['./b:/b']}}");
    write("test.env", b"WORD=test");
    let config = |script: &str| swarmctl(directory.path(), &format!("{script} --format json"));

    let output = config("swarmctl stack config -c a.yml shop");
    assert_eq!(
        output.stderr,
        "warning: a.yml:4: services.a.command: the variable NONE is not set, so it is empty\n"
    );
    let shop = project(output);
    assert_eq!(
        (&shop["name"], &shop["services"]["a"]["command"]),
        (&json!("shop"), &json!(["echo", "hello", "end"]))
    );

    let word = |script| project(config(script))["services"]["a"]["command"][1].take();
    assert_eq!(word("WORD=shell swarmctl stack config -c a.yml"), "shell");
    assert_eq!(word("swarmctl stack config -c - --env-file test.env <a.yml"), "test");

    let both =
        project(config("swarmctl stack config -c a.yml -c b.yml --profile debug --project-directory /srv"));
    assert_eq!(both["services"]["b"]["volumes"][0]["source"], "/srv/b");
}

#[test]
fn config_refuses_a_bad_project_in_one_line() {
    let directory = tempfile::tempdir().unwrap();
    let refusal = |script| swarmctl(directory.path(), script).refused();
    assert_eq!(
        refusal(r#"printf 'services:\n  a:\n    imgae: app\n' >compose.yaml; swarmctl stack config --quiet"#),
        r#"Error: compose.yaml:3: services.a.imgae: unknown key; did you mean "image"?"#
    );
    assert_eq!(
        refusal("swarmctl stack config -c /dev/zero"),
        "Error: cannot read /dev/zero: it is larger than 4 MiB"
    );
    assert!(refusal("swarmctl stack config -c b.yml").starts_with("Error: cannot read b.yml: No such file"));
    assert!(
        refusal(r#"printf '%s' '"\e[2J\n": 1' | swarmctl stack config -c -"#)
            .contains(r"\u{1b}[2J\n: unknown key")
    );
}
