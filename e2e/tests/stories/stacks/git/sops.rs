//! Files that the real `sops` has encrypted, in a deploy by hand and in a followed stack.

use e2e::Lab;

use super::Followed;
use crate::services::assert_has;

const PROJECT: &str = "
    services:
      web:
        <<: *quick
        env_file: web.env
        environment: {URL: 'postgres://app:${PASSWORD}@db'}
        secrets: [key]
    secrets:
      key: {file: key.bin}";

/// Every secret value contains `cleartext-<mark>`. The key is `<name>.key`, beside the repository.
fn encrypted<'a>(lab: &'a Lab, name: &'a str, mark: &str) -> Followed<'a> {
    let stack = Followed::prepare(lab, name, PROJECT);
    stack.git.sh(&format!("age-keygen -o ../{name}.key; age-keygen -o ../{name}.other-key"));

    encrypt(&stack, ".env", &format!("IMG_unencrypted={}\nPASSWORD=cleartext-{mark}-1\n", lab.web_image()));
    encrypt(&stack, "web.env", &format!("TOKEN='cleartext-{mark}-2 $x #y'\n"));
    encrypt(&stack, "key.bin", &format!("cleartext-{mark}-3"));
    stack.edit("compose.yaml", "$IMG", "$IMG_unencrypted");
    stack
}

fn encrypt(stack: &Followed<'_>, file: &str, text: &str) {
    stack.write(file, text);
    stack.git.sh(&format!("sops encrypt --in-place --age $(age-keygen -y ../{}.key) {file}", stack.name));
}

#[track_caller]
fn assert_only_the_task_knows(stack: &Followed<'_>, mark: &str, printed: &str) {
    let secret = format!("cleartext-{mark}");
    assert_eq!(stack.variable("web", "URL"), format!("postgres://app:{secret}-1@db"));
    assert_eq!(stack.variable("web", "TOKEN"), format!("{secret}-2 $x #y"));
    assert_eq!(stack.exec("web", "cat /run/secrets/key").ok(), format!("{secret}-3"));

    let shown = stack.sh(&format!(
        "swarmctl service inspect {0}_web; swarmctl stack show {0}; swarmctl audit
         swarmctl stack follow ls --format json",
        stack.name
    ));
    let shown = format!("{printed}{}", shown.ok());
    assert!(!shown.contains(&secret), "{shown}");

    for host in stack.lab.hosts() {
        assert!(!host.read_log().contains(&secret));
        for file in host.files_containing(&secret) {
            assert_eq!(host.sh(&format!("stat --file-system --format %T {file}")).ok(), "tmpfs", "{file}");
        }
    }
}

pub fn a_deploy_by_hand_decrypts_with_the_users_key(lab: &Lab) {
    let stack = encrypted(lab, "laptop", "laptop");
    let with_key =
        |key: &str, script: &str| stack.sh(&format!("export SOPS_AGE_KEY_FILE=../laptop.{key}; {script}"));

    assert_has(
        &with_key("other-key", "swarmctl stack deploy").refused(),
        &[".env", "SOPS_AGE_KEY_FILE", "age1"],
    );

    let mut printed = with_key("key", "swarmctl stack deploy 2>&1; swarmctl stack config").ok();
    let tasks = stack.task_ids();
    printed += &with_key("key", "swarmctl stack deploy 2>&1").ok();
    assert_eq!(stack.task_ids(), tasks);
    assert_only_the_task_knows(&stack, "laptop", &printed);

    encrypt(&stack, "web.env", "TOKEN=cleartext-laptop-new\n");
    let diff = with_key("key", "swarmctl stack diff 2>&1 || true").ok();
    assert!(diff.contains("laptop_web") && !diff.contains("cleartext"), "{diff}");

    stack.edit("compose.yaml", "secrets: [key]", "labels: [a=$PASSWORD]");
    let refusal = with_key("key", "swarmctl stack deploy").refused();
    assert!(refusal.contains("PASSWORD") && !refusal.contains("cleartext"), "{refusal}");
    stack.remove();
}

pub fn a_source_decrypts_with_a_key_that_nothing_else_may_use(lab: &Lab) {
    let stack = encrypted(lab, "sealed", "sealed");
    stack.git.push();
    stack.sh("swarmctl secret create sealed_age ../sealed.key; swarmctl secret create other-age ../sealed.other-key").ok();

    stack.follow("").fails("--sops-key");
    stack.follow("--sops-key other-age").fails("in the secret other-age");
    let printed = stack.follow("--sops-key sealed_age 2>&1").ok();
    assert_only_the_task_knows(&stack, "sealed", &printed);

    stack.sh("swarmctl service create -d --name thief --secret sealed_age $IMG").fails("source alone");
    stack.sh("swarmctl secret rm sealed_age").fails("source of stack sealed");
    let second = format!("swarmctl stack follow sealed-2 --git {} --sops-key sealed_age", stack.git.url());
    stack.sh(&second).fails("one source alone");

    // Each encryption gives other bytes.
    let tasks = stack.task_ids();
    encrypt(&stack, "key.bin", "cleartext-sealed-3");
    stack.wait_commit(&stack.git.push(), "deployed");
    assert_eq!(stack.task_ids(), tasks);

    encrypt(&stack, "web.env", "TOKEN=rotated\n");
    stack.wait_commit(&stack.git.push(), "deployed");
    assert_eq!(stack.variable("web", "TOKEN"), "rotated");

    stack.sh("swarmctl stack rollback sealed").ok();
    assert_only_the_task_knows(&stack, "sealed", "");
    stack.remove();
}
