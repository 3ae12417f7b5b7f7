//! A deploy builds images on each other and with secrets: on a manager, and on the machine of a token.

use e2e::Lab;

use crate::dashboard::swarm_and_laptop;
use crate::services::assert_has;
use crate::stacks::Project;

const PROJECT: &str = "
    services:
      app:
        <<: *quick
        image: !reset
        build:
          context: app
          args: {BASE: shop-base}
          additional_contexts: {tools: 'service:tools', shared: ./shared}
          secrets: [{source: key, target: token}, word]
      base: {build: {context: base, args: {BASE: $IMG}}, deploy: {replicas: 0}}
      tools: {image: 'tools.invalid/tools:1', build: tools, deploy: {replicas: 0}}
    secrets:
      key: {file: app/key}
      word: {environment: WORD}";

/// No command contains a secret, since the history of the image would then have it.
const APP: &str = "
ARG BASE
FROM $BASE
COPY . /app
COPY --from=tools /tool /tool
COPY --from=shared note /note
RUN --mount=type=cache,target=/cache --mount=type=secret,id=token --mount=type=secret,id=word \\
    echo run >>/cache/runs; wc -l </cache/runs >/runs; \\
    cat /run/secrets/token /run/secrets/word | tee /dev/stderr | wc -c >/secret-bytes; \\
    stat -f -c %T /run/secrets/token >/secret-medium
";

fn project(lab: &Lab) -> Project<'_> {
    let project = Project::new(lab, "shop", PROJECT);
    for (file, text) in [
        (".env", "WORD=hush-hush-word"),
        ("app/Dockerfile", APP),
        ("app/key", "hush-hush-key\n"),
        ("base/Dockerfile", "ARG BASE\nFROM $BASE\nCOPY version /version"),
        ("base/version", "one "),
        ("tools/Dockerfile", "FROM scratch\nCOPY tool /tool"),
        ("tools/tool", "hammer "),
        ("shared/note", "shared "),
    ] {
        project.write(file, text);
    }
    project
}

#[track_caller]
fn assert_built(project: &Project<'_>, output: &str, expected: &str) {
    assert!(!output.contains("hush-hush"), "{output}");
    let seen = project.exec("app", "cat /version /tool /note /secret-bytes; ls -A /app").ok();
    assert_eq!(seen, format!("{expected} shared 28\nDockerfile"));
}

#[test]
fn images_are_built_on_their_bases_with_secrets_by_root_and_by_a_token() {
    let lab = swarm_and_laptop("builds of a stack", 1, 0);
    let manager = lab.host(1);
    let project = project(&lab);

    let output = project.deploy("");
    assert_built(&project, &output, "one hammer");
    assert_has(&output, &["[secret]"]);
    project.exec("app", "cat /secret-medium").prints("tmpfs");
    assert_eq!(manager.sh("grep -rlD skip hush-hush h1/data || [ $? = 1 ]; swarmctl secret ls -q").ok(), "");

    // The manager's own tag of the base is outdated, as after a deploy on another manager.
    project.write("tools/tool", "saw ");
    manager.sh("docker tag $IMG shop-base").ok();
    let output = project.deploy("");
    assert!(!output.contains("building shop-base"), "{output}");
    assert_built(&project, &output, "one saw");
    assert_eq!(project.exec("app", "cat /runs").ok(), "2");

    a_token_builds_on_its_own_machine(&lab, &project);
}

fn a_token_builds_on_its_own_machine(lab: &Lab, project: &Project<'_>) {
    let manager = lab.host(1);
    let token = manager.sh("swarmctl token create --role operator --stack shop ci").ok();
    let registry = lab.image("");
    let storage = lab.host(2).folder().join("buildah");
    let storage = storage.display();
    project.write(
        "registries.conf",
        &format!("[[registry]]\nlocation = {:?}\ninsecure = true", registry.trim_end_matches('/')),
    );
    project.write(
        "storage.conf",
        &format!("[storage]\ndriver = 'vfs'\ngraphroot = '{storage}/root'\nrunroot = '{storage}/run'"),
    );
    let ci = |script: &str| {
        lab.host(2).sh(&format!(
            "cd shop; export SWARMCTL_HOST=https://{} SWARMCTL_TOKEN={token} TMPDIR={storage} BUILDAH_ISOLATION=chroot
             export CONTAINERS_REGISTRIES_CONF=$PWD/registries.conf CONTAINERS_STORAGE_CONF=$PWD/storage.conf
             mkdir -p $TMPDIR; {script}",
            manager.addr()
        ))
    };
    let names_of_swarm = || {
        manager.sh("swarmctl image ls --swarm --format '{{.Name}} {{.Digest}}' | grep -v ^stack.invalid").ok()
    };
    let names = names_of_swarm();

    // Without a build, it needs neither a builder nor the secrets.
    assert_eq!(ci("mv .env env; swarmctl stack deploy; mv env .env").ok(), "stack shop is up to date");

    project.write("base/version", "two ");
    ci("swarmctl=$(command -v swarmctl); PATH= $swarmctl stack deploy").fails("--no-build");
    let output = ci("swarmctl stack deploy 2>&1").ok();
    assert_built(project, &output, "two saw");
    assert_has(&output, &["uploading shop-base", "uploading shop-app"]);
    assert!(project.task("app").image.starts_with("stack.invalid/shop-app:shop"));
    assert_eq!(names_of_swarm(), names);

    assert_eq!(
        ci("swarmctl stack deploy; swarmctl stack diff --exit-code >&2").ok(),
        "stack shop is up to date"
    );
    assert_eq!(project.deploy(""), "stack shop is up to date");
    assert_eq!(ci("swarmctl stack deploy --no-build").ok(), "stack shop is up to date");
    ci("swarmctl stack deploy bank").fails("outside of stack shop");
}
