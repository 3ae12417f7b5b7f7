use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use proto::model::{Condition, DataTarget, Mode, NameRule, RestartCondition, StackSpec};

use super::keys::{KEYS, Support, paths};
use super::*;

struct Translated {
    spec: StackSpec,
    request: DeployStackRequest,
    warnings: Vec<String>,
}

impl Translated {
    fn service(&self, key: &str) -> &ServiceSpec {
        &self.spec.services.iter().find(|service| service.name() == format!("shop_{key}")).unwrap().spec
    }
}

fn translate_in(folder: &Path, text: &str) -> std::result::Result<Translated, String> {
    let file = folder.join("compose.yaml");
    let options = compose::Options {
        working_directory: folder.into(),
        name: Some("shop".into()),
        ..Default::default()
    };
    let files = BTreeMap::from([(file.to_str().unwrap(), text)]);
    let project = compose::load(&options, &files, &mut |_| {}).unwrap();
    let mut warnings = Vec::new();
    let Translation { request, .. } =
        translate(&project, &files, true, &mut |warning| warnings.push(warning.to_string()))
            .map_err(|error| error.to_string())?;
    Ok(Translated { spec: request.spec.clone().unwrap().try_into().unwrap(), request, warnings })
}

fn translated(text: &str) -> Translated {
    translate_in(Path::new("/shop"), text).unwrap()
}

#[test]
fn an_overlay_is_attachable_unless_it_is_encrypted_or_says_otherwise() {
    for (settings, expected) in [
        ("{}", true),
        ("{attachable: false}", false),
        ("{driver_opts: {encrypted: ''}}", false),
        ("{driver_opts: {encrypted: ''}, attachable: true}", true),
        ("{driver: macvlan}", false),
    ] {
        let project =
            translated(&format!("{{services: {{a: {{image: a}}}}, networks: {{default: {settings}}}}}"));
        assert_eq!(project.spec.networks[0].attachable, expected, "{settings}");
    }
}

#[test]
fn every_key_has_a_verdict() {
    let listed = Vec::from_iter(KEYS.iter().flat_map(paths));
    let covers = |row: &String, key: &String| key == row || key.starts_with(&format!("{row}."));
    let all = compose::all_keys();
    assert_eq!(all.iter().find(|key| !listed.iter().any(|row| covers(row, key))), None);
    assert_eq!(listed.iter().find(|row| !all.iter().any(|key| covers(row, key))), None);
}

#[test]
fn the_reference_has_the_table_of_keys() {
    let mut page = "# Compose keys on a swarm\n\n\
        `swarmctl stack deploy` supports each key of the [Compose specification](compose-files.md), warns that it has no effect, or\n\
        refuses it. A row also covers the keys below, unless these have their own. A key that is false, zero or empty is\n\
        always accepted, and so are `ipc: private` and `isolation: default`.\n\n\
        <!-- Generated from lib/translate/src/keys.rs by `make golden`. -->\n\n\
        | Under | Keys | Result | Remark |\n|---|---|---|---|\n"
        .to_owned();
    for (under, keys, support) in KEYS {
        let (result, remark) = match support {
            Support::Works(remark) => ("works", (*remark).to_owned()),
            Support::Warned(reason) => ("warning", docker_json::capitalized(reason) + "."),
            Support::Refused(reason) => ("error", docker_json::capitalized(reason) + "."),
        };
        let under = under.strip_suffix('.').map(|section| format!("`{section}`")).unwrap_or_default();
        let keys = Vec::from_iter(keys.split_whitespace().map(|key| format!("`{key}`"))).join(", ");
        writeln!(page, "| {under} | {keys} | {result} | {} |", remark.replace('"', "`")).unwrap();
    }
    expect_test::expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/compose-keys.md")]
        .assert_eq(&page);
}

#[test]
fn a_key_without_effect_warns_and_one_that_cannot_work_is_refused() {
    let warnings =
        translated("services:\n  a:\n    image: a\n    cpuset: '0'\n    oom_kill_disable: false").warnings;
    assert_eq!(
        warnings,
        [
            "compose.yaml:4: services.a.cpuset: cpuset has no effect: tasks have no such setting; use deploy.resources"
        ]
    );
    for (setting, error) in [
        ("pid: host", "services.a.pid: it cannot work on a swarm"),
        ("restart: sometimes", "services.a.restart: expected no, always"),
        ("network_mode: 'container:x'", "services.a.network_mode: expected host"),
        ("mem_limit: 2g, memswap_limit: 1g", "must be at least mem_limit"),
        ("deploy: {mode: everywhere}", "expected one of replicated, global"),
        ("deploy: {labels: {swarmd.rebalance: often}}", "services.a.deploy.labels: "),
    ] {
        let found = translate_in(Path::new("/shop"), &format!("services: {{a: {{image: a, {setting}}}}}"))
            .err()
            .unwrap();
        assert!(found.starts_with("compose.yaml:1: ") && found.contains(error), "{found}");
    }
}

#[test]
fn other_spellings_of_a_setting_give_the_same_request() {
    let request = |setting: &str| {
        translated(&format!(
            "services: {{vpn: {{image: a, container_name: gate}}, a: {{image: a, {setting}}}}}"
        ))
        .request
    };
    for (other, usual) in [
        ("network_mode: 'container:gate'", "network_mode: 'service:vpn'"),
        ("deploy: {restart_policy: {condition: unless-stopped}}", "restart: always"),
        ("security_opt: ['no-new-privileges:True']", "security_opt: [no-new-privileges]"),
        ("security_opt: [seccomp=builtin, apparmor=docker-default]", ""),
        ("ipc: private, isolation: default, memswap_limit: -1, dns_search: '', dns_opt: ['']", ""),
        (
            "cap_add: [''], cap_drop: [''], tmpfs: '', profiles: [''], networks: {default: {aliases: ['']}}",
            "",
        ),
        ("shm_size: 1g, tmpfs: /dev/shm", "tmpfs: /dev/shm"),
    ] {
        assert_eq!(request(other), request(usual), "{other}");
    }
}

#[test]
fn names_that_a_swarm_refuses_become_valid_and_stay_apart() {
    let long = "x".repeat(58);
    let keys = ["a.b", "a..b", "ab", "ab-", &long, &format!("{long}1"), &format!("{long}2")];
    let all = keys.map(|key| names::service("shop", key));
    all.iter().for_each(|name| NameRule::SERVICE.check(name).unwrap());
    assert_eq!(HashSet::<_>::from_iter(&all).len(), keys.len());
    assert_eq!([&all[0], &all[2], &all[4]], ["shop_ab-8d14a163", "shop_ab", &format!("shop_{long}")]);
    assert_eq!(names::project_files("visits", "./nginx.conf"), "visits_nginx.conf-d087a963");
}

#[test]
fn a_copied_value_warns_once() {
    let stack = translated("services:\n  a: &a {image: a, volumes: ['/etc:/etc:z']}\n  b: *a");
    let warning = "selinux has no effect: the mount options z and Z do not relabel files";
    assert_eq!(stack.warnings, [format!("compose.yaml:2: services.a.volumes[0]: {warning}")]);
}

#[test]
fn a_bridge_keeps_only_the_options_that_an_overlay_has() {
    let stack = translated(
        "services: {a: {image: a}}\n\
         networks: {default: {driver_opts: {com.docker.network.enable_ipv6: 'false', com.docker.network.driver.mtu: 1400}}}",
    );
    assert_eq!(Vec::from_iter(stack.spec.networks[0].driver.options.values()), ["1400"]);
    assert!(matches!(&stack.warnings[..], [only] if only.contains("enable_ipv6: it has no effect")));
}

#[test]
fn services_that_share_volumes_through_others_form_one_group() {
    let stack = translated(
        "services:
           a: {image: a, volumes: [one:/1]}
           b: {image: a, volumes: [one:/1, two:/2, nfs:/3]}
           c: {image: a, volumes: [two:/2], deploy: {placement: {constraints: [node.role==worker]}}}
           d: {image: a, network_mode: 'service:a'}
           e: {image: a, volumes: [nfs:/3, cache:/4]}
         volumes:
           one:
           two:
           nfs: {driver_opts: {type: nfs, device: ':/x'}}
           cache: {labels: {swarmd.affinity: none}}"
            .replace("\n         ", "\n")
            .as_str(),
    );
    for key in ["a", "b", "c", "d"] {
        assert_eq!(stack.service(key).volume_group, ["shop_one".into(), "shop_two".into()]);
        assert_eq!(stack.service(key).task.placement.constraints, ["node.role==worker"]);
    }
    assert_eq!(stack.service("e").volume_group, []);
}

#[test]
fn a_migration_becomes_a_job_and_passes_its_dependencies_on() {
    let stack = translated(
        "services:
           db: {image: a, restart: unless-stopped}
           migrate: {image: a, depends_on: {db: {condition: service_healthy}}}
           web: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}",
    );
    assert_eq!(stack.service("migrate").mode, Mode::ReplicatedJob { max_concurrent: 0, completions: 1 });
    let of_web = Vec::from_iter(
        stack.service("web").dependencies.iter().map(|it| (it.service.as_str(), it.condition)),
    );
    assert_eq!(of_web, [("shop_db", Condition::Healthy), ("shop_migrate", Condition::Completed)]);
    let conditions = ["db", "migrate", "web"].map(|key| stack.service(key).task.restart.condition);
    assert_eq!(conditions, [RestartCondition::Any, RestartCondition::None, RestartCondition::OnFailure]);
}

#[test]
fn only_the_placeholders_of_the_swarm_are_filled_in() {
    let stack =
        translated("services: {a: {image: a, environment: {A: '{{.Task.Slot}}', B: '{{ .Title }}'}}}");
    assert_eq!(stack.service("a").task.container.env, ["A={{.Task.Slot}}", r#"B={{"{{"}} .Title }}"#]);
}

#[test]
fn project_files_give_the_same_request_in_any_folder() {
    const PROJECT: &str = "services:
      app: {image: a, volumes: [./data:/data, ./app.conf:/etc/app.conf]}
      web: {image: a, volumes: ['./data/uploads:/srv:ro', '/srv/pages:/pages']}";
    let [first, second] = [0o644, 0o664].map(|mode| {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("app.conf"), "x=1").unwrap();
        fs::set_permissions(
            folder.path().join("app.conf"),
            std::os::unix::fs::PermissionsExt::from_mode(mode),
        )
        .unwrap();
        translate_in(folder.path(), PROJECT).unwrap()
    });
    assert_eq!(first.request, second.request);

    let mounts =
        |key| {
            let mounts = first.service(key).task.container.mounts.iter();
            Vec::from_iter(mounts.map(|it| {
                (it.source.as_str(), it.volume.as_ref().map(|it| it.subpath.as_str()), it.read_only)
            }))
        };
    let volume = first.service("app").volume_group[0].as_str();
    assert!(volume.starts_with("shop_data-") && first.service("web").volume_group == [volume.into()]);
    assert_eq!(mounts("app"), [(volume, Some(""), false), ("", Some("app.conf"), true)]);
    assert_eq!(mounts("web"), [("/srv/pages", None, false), (volume, Some("uploads"), true)]);
    assert_eq!(first.service("web").task.container.data_references[0].target(), DataTarget::Archive("/srv"));
}

#[test]
fn a_folder_beyond_the_limit_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("videos")).unwrap();
    fs::File::create(folder.path().join("videos/a")).unwrap().set_len(1 << 40).unwrap();
    let error =
        translate_in(folder.path(), "services: {a: {image: a, volumes: [./videos:/v]}}").err().unwrap();
    assert!(error.contains("./videos cannot travel with the stack: it is larger than 1000 KiB"), "{error}");
}
