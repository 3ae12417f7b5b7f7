//! The properties of the loader. See `docs/internals/testing.md`.

use std::collections::BTreeMap;

use fuzz_target::{Target, texts};

use crate::{Options, Project};

pub const TARGETS: &[Target] = &[
    Target { name: "compose-files", seeds: || texts(PROJECTS), check: project },
    Target { name: "compose-variables", seeds: || texts(&[VARIABLES]), check: variables },
];

const BASE: &str = "services: {base: {image: a, ports: [80], environment: [A=1], volumes: ['./d:/d']}}";

const PROJECTS: &[&str] = &[
    r#"x-common: &common {restart: "${POLICY:-always}", labels: [a=$$1]}
services:
  web:
    <<: *common
    build: ./web
    command: sh -c 'echo "$$HOME"'
    ports: ["127.0.0.1:8000-8001:80-81/udp", {target: 443}]
    healthcheck: {test: "true", interval: 1m30s}
    depends_on: [db]
  db:
    image: db:${TAG:+v$TAG}
    mem_limit: 1.5g
    volumes: ["data:/data:nocopy"]
    secrets: [{source: key, mode: 0440}]
volumes: {data: }
secrets: {key: {environment: KEY}}
"#,
    "include: [base.yaml]
services:
  a: {extends: base, ports: !override [81], extra_hosts: {h: '::1'}, ulimits: {nofile: {soft: 1, hard: 2}}}
  b: {extends: {file: base.yaml, service: base}, links: ['a:x'], networks: [n]}
networks: {n: {ipam: {config: [{subnet: 10.0.0.0/24}]}}}
---
services:
  a: {environment: {A: !reset , B: 2}, cpus: 0.5}
",
];

const VARIABLES: &str = "# note\nexport A=1 # note\nB=\"$A\\n${C:-\\$}\"\nC='$A\n\\''\nD: 2\nTAG\n";

fn load(compose_file: &str, variables: &str) -> Result<Project, crate::Diagnostic> {
    let files =
        BTreeMap::from([("/p/compose.yaml", compose_file), ("/p/base.yaml", BASE), ("/p/vars", variables)]);
    let environment = BTreeMap::from([("TAG".into(), "1".into())]);
    crate::load(
        &Options { working_directory: "/p".into(), environment, ..Options::default() },
        &files,
        &mut |_| {},
    )
}

/// The printed project is a Compose file with the same meaning.
fn assert_survives_printing(project: &Project) {
    let printed = project.to_yaml();
    let again = load(&printed, "").unwrap_or_else(|error| panic!("{error}\n{printed}"));
    assert_eq!(again.to_json(), project.to_json(), "{printed}");
}

fn project(input: &[u8]) -> Option<()> {
    assert_survives_printing(&load(str::from_utf8(input).ok()?, "").ok()?);
    Some(())
}

/// The values of a file of variables survive printing, and comments around them make no difference.
fn variables(input: &[u8]) -> Option<()> {
    let (compose_file, text) = ("services: {a: {image: a, env_file: vars}}", str::from_utf8(input).ok()?);
    let project = load(compose_file, text).ok()?;
    assert_survives_printing(&project);
    let commented = load(compose_file, &format!("# A='\n\n{text}\n  # B=2")).expect("comments are skipped");
    assert_eq!(commented.to_json(), project.to_json());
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
