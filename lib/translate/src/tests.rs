use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use folder_copy::{LocalTree, Metadata, Tree};
use proto::model::{Condition, Mode, NameRule, RestartCondition, StackSpec, Volume, VolumeCopy, VolumeKind};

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

/// `files` are those beside the project, by their absolute paths.
fn translate_with(
    text: &str,
    files: &[(&str, &str)],
    folders: &Folders,
) -> std::result::Result<Translated, String> {
    let files = BTreeMap::from_iter(files.iter().copied().chain([("/shop/compose.yaml", text)]));
    translate_in(Path::new("/shop"), &files, folders)
}

fn translate_in(
    directory: &Path,
    files: &impl FileTree,
    folders: &Folders,
) -> std::result::Result<Translated, String> {
    let options = compose::Options { working_directory: directory.into(), ..Default::default() };
    let project = compose::load(&options, files, &mut |_| {}).unwrap();
    let mut warnings = Vec::new();
    let Translation { request, .. } =
        translate(&project, files, folders, true, &mut |warning| warnings.push(warning.to_string()))
            .map_err(|error| error.to_string())?;
    Ok(Translated { spec: request.spec.clone().unwrap().try_into().unwrap(), request, warnings })
}

fn try_translate(text: &str) -> std::result::Result<Translated, String> {
    translate_with(text, &[], &Folders::default())
}

fn translated(text: &str) -> Translated {
    try_translate(text).unwrap()
}

#[test]
fn a_mount_that_only_macos_would_find_gets_a_warning() {
    let text = "services: {a: {image: a, volumes: ['./Site:/site:ro']}}";
    let warnings =
        translate_with(text, &[("/shop/site/index.html", "")], &Folders::default()).unwrap().warnings;

    assert!(warnings.iter().any(|it| it.contains("./Site does not exist, but ./site does")), "{warnings:?}");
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
fn an_inherited_unnamed_volume_is_shared_if_one_replica_has_it() {
    let project = |replicas: u8| {
        translated(&format!(
            "services: {{db: {{image: a, volumes: [/var/lib/postgresql/data], scale: {replicas}}}, \
             backup: {{image: a, volumes_from: ['db:ro']}}}}"
        ))
    };

    let single = project(1);
    for key in ["db", "backup"] {
        assert_eq!(single.service(key).volume_group, ["shop_db.1-data-b9979e13".into()]);
    }
    assert!(project(2).warnings[0].contains("not shared"));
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
        ("uts: host", "services.a.uts: it cannot work on a swarm"),
        ("pid: guest", "services.a.pid: expected host, service:<name>"),
        ("pre_stop: [{user: root}]", "services.a.pre_stop"),
        ("restart: sometimes", "services.a.restart: expected no, always"),
        ("network_mode: 'container:x'", "services.a.network_mode: expected host"),
        ("mem_limit: 2g, memswap_limit: 1g", "must be at least mem_limit"),
        ("deploy: {mode: everywhere}", "expected one of replicated, global"),
        ("deploy: {labels: {swarmd.rebalance: often}}", "services.a.deploy.labels.swarmd.rebalance: "),
    ] {
        let found = try_translate(&format!("services: {{a: {{image: a, {setting}}}}}")).err().unwrap();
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
fn selinux_options_reach_the_service() {
    use proto::model::Relabel;
    let stack = translated(
        "volumes: {data: {}}\n\
         services: {a: {image: a, security_opt: ['label:type:spc_t', 'label=level:s0:c1,c2'], volumes: [\
         '/a:/a:ro,z', 'data:/b:Z', {type: bind, source: /c, target: /c, bind: {selinux: Z}}, '/d:/d']}}",
    );

    let container = &stack.service("a").task.container;
    let relabels = Vec::from_iter(container.mounts.iter().map(|mount| mount.relabel));
    assert_eq!(relabels, [Relabel::Shared, Relabel::Private, Relabel::Private, Relabel::Default]);

    let context = container.privileges.as_ref().unwrap().selinux.as_ref().unwrap();
    assert_eq!([&context.kind, &context.level], ["spc_t", "s0:c1,c2"]);
    assert!(stack.warnings.is_empty(), "{:?}", stack.warnings);
}

#[test]
fn a_copied_value_warns_once() {
    let stack = translated("services:\n  a: &a {image: a, domainname: a}\n  b: *a");
    let warning = "domainname has no effect: tasks have no such setting";
    assert_eq!(stack.warnings, [format!("compose.yaml:2: services.a.domainname: {warning}")]);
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
fn only_volumes_on_the_disk_of_a_node_are_placed() {
    let stack = translated(
        "services:
           b: {image: a, volumes: [one:/1, two:/2, nfs:/3]}
           e: {image: a, volumes: [nfs:/3, cache:/4]}
         volumes:
           one:
           two:
           nfs: {driver_opts: {type: nfs, device: ':/x'}}
           cache: {labels: {swarmd.affinity: none}}"
            .replace("\n         ", "\n")
            .as_str(),
    );
    assert_eq!(stack.service("b").volume_group, ["shop_one".into(), "shop_two".into()]);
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

/// The mounts of a service, each as `<source or "copy">[/<subpath>] <target> <access>`. Checksums are left out.
fn mounts(stack: &Translated, key: &str) -> Vec<String> {
    let describe = |mount: &proto::model::Mount| {
        let source = mount.source.rsplit_once('-').map_or(&*mount.source, |(readable, _)| readable);
        let source = if source.is_empty() { "copy" } else { source };
        let subpath =
            mount.volume.iter().filter(|it| !it.subpath.is_empty()).map(|it| format!("/{}", it.subpath));
        let access = if mount.read_only { "ro" } else { "rw" };
        format!("{source}{} {} {access}", String::from_iter(subpath), mount.target)
    };
    stack.service(key).task.container.mounts.iter().map(describe).collect()
}

fn with_volume(kind: VolumeKind) -> Folders {
    let copy =
        VolumeCopy { node: "n1".into(), hostname: "n1".into(), disk: None, has_data: true, is_blank: false };
    let mut folders = Folders::default();
    folders.remember(&Volume { current: Some(copy), ..Volume::new("any".into(), kind) });
    folders
}

#[test]
fn mounts_in_a_writable_folder_share_its_volume() {
    let project = "services:
      app: {image: a, volumes: [./data:/data, ./app.conf:/etc/app.conf]}
      web: {image: a, volumes: ['./data/uploads:/srv:ro', '/srv/pages:/pages']}";

    let stack = translate_with(project, &[("/shop/app.conf", "x=1")], &Folders::default()).unwrap();

    assert_eq!(mounts(&stack, "app"), ["shop_data /data rw", "copy/app.conf /etc/app.conf rw"]);
    assert_eq!(mounts(&stack, "web"), ["/srv/pages /pages rw", "shop_data/uploads /srv ro"]);
    assert_eq!(stack.request.creatable_paths, ["/srv/pages"]);
}

#[test]
fn a_folder_keeps_its_volume_when_mounts_above_or_below_it_come_and_go() {
    let with = |mounts: &str, copied: &str| {
        let project = format!(
            "services: {{a: {{image: a, volumes: [{mounts}]}}, db: {{image: a, volumes: [./data/db:/db]}}}}"
        );
        let folders = with_volume(VolumeKind::ProjectFolder { path: copied.into() });
        translate_with(&project, &[("/shop/data/db/old", "1")], &folders).unwrap()
    };

    let stack = with("'./data:/src:ro'", "./data/db");
    assert_eq!(mounts(&stack, "a"), ["copy /src ro", "shop_db /src/db ro"]);
    let stack = with("./data:/src", "./data/db");
    assert_eq!(mounts(&stack, "a"), ["shop_data /src rw", "shop_db /src/db rw"]);
    assert_eq!(mounts(&stack, "db"), ["shop_db /db rw"]);
    assert_eq!(mounts(&with("", "./data"), "db"), ["shop_data/db /db rw"]);
}

#[test]
fn a_large_folder_stays_in_place_on_a_node_and_travels_from_elsewhere() {
    let project = "services: {db: {image: a, volumes: [./data:/data, './conf:/conf:ro']}}";
    let large = "x".repeat(33 << 20);
    let db = |folders: &Folders| {
        let stack = translate_with(project, &[("/shop/data/table", &large)], folders).unwrap();
        (mounts(&stack, "db").join(", "), stack.request.configs.len())
    };
    let on_node = |folders| Folders { is_on_node: true, ..folders };
    let copied = with_volume(VolumeKind::ProjectFolder { path: "./data".into() });
    let recorded =
        with_volume(VolumeKind::HostPath { path: "/srv/shop".into(), project_path: Some(".".into()) });

    assert_eq!(db(&on_node(Folders::default())), ("copy /conf ro, /shop/data /data rw".into(), 1));
    assert_eq!(db(&Folders::default()), ("copy /conf ro, shop_data /data rw".into(), 1));
    assert_eq!(db(&on_node(copied)), ("copy /conf ro, shop_data /data rw".into(), 1));
    assert_eq!(db(&recorded), ("/srv/shop/conf /conf ro, /srv/shop/data /data rw".into(), 0));
}

#[test]
fn a_writable_file_is_shared_if_its_services_can_run_on_one_node() {
    for (settings, volumes, expected) in [
        ("", "./state:/state", "shop_state/state /state rw"),
        ("", "'./state:/state:ro'", "shop_state/state /state rw"),
        ("", "'.:/project:ro'", "shop_state/state /state rw"),
        ("", "", "copy/state /state rw"),
        ("scale: 2", "./state:/state", "copy/state /state rw"),
        ("deploy: {mode: global}", "./state:/state", "copy/state /state rw"),
        ("deploy: {placement: {constraints: [node.role==worker]}}", "./state:/state", "copy/state /state rw"),
    ] {
        let project = format!(
            "services:
               a: {{image: a, volumes: [./state:/state], deploy: {{placement: {{constraints: [node.role==manager]}}}}}}
               b: {{image: a, volumes: [{volumes}], {settings}}}"
        );
        let stack = translate_with(&project, &[("/shop/state", "1")], &Folders::default()).unwrap();
        assert_eq!(mounts(&stack, "a"), [expected], "{settings} {volumes}");
    }
}

#[test]
fn a_folder_that_is_also_mounted_by_its_absolute_path_has_one_copy_or_none() {
    let sources = |a: &str, b: &str, folders: &Folders| {
        let project =
            format!("services: {{a: {{image: a, volumes: [{a}]}}, b: {{image: a, volumes: [{b}]}}}}");
        let stack = translate_with(&project, &[("/shop/data/row", "1")], folders)?;
        Ok::<_, String>([mounts(&stack, "a"), mounts(&stack, "b")].concat().join(", "))
    };
    let elsewhere = Folders::default();
    let on_node = Folders { is_on_node: true, ..Folders::default() };
    let copied = with_volume(VolumeKind::ProjectFolder { path: "./data".into() });
    let recorded = with_volume(VolumeKind::HostPath { path: "/shop/data".into(), project_path: None });

    assert_eq!(sources("./data:/a", "'/shop:/b:ro'", &on_node).unwrap(), "/shop/data /a rw, /shop /b ro");
    assert_eq!(sources("./data:/a", "'/:/b:ro'", &on_node).unwrap(), "shop_data /a rw, / /b ro");
    assert_eq!(sources("./data:/a", "", &recorded).unwrap(), "/shop/data /a rw");
    assert!(
        sources("./data:/a", "/shop/data/new:/b", &elsewhere).unwrap_err().contains("as a relative path")
    );
    assert!(
        sources("/shop/data/new:/a", "", &copied)
            .unwrap_err()
            .contains("the data of ./data are in the volume")
    );

    // A path that the project has is one of its folders, however it is spelled.
    assert_eq!(
        sources("./data:/a", "/shop/data:/b", &elsewhere).unwrap(),
        "shop_data /a rw, shop_data /b rw"
    );
    assert_eq!(sources("/shop/data:/a", "", &copied).unwrap(), "shop_data /a rw");
    assert_eq!(sources("'${NONE:-/shop}/new:/a'", "", &elsewhere).unwrap(), "shop_new /a rw");
    assert_eq!(sources("/shop/data:/a", "", &on_node).unwrap(), "/shop/data /a rw");
}

#[test]
fn a_tool_whose_profile_is_off_shares_its_folder_but_not_the_whole_project() {
    for (written, is_shared) in [("./certs", true), (".", false)] {
        let project = format!(
            "services: {{web: {{image: a, volumes: ['./certs:/certs:ro']}}, \
             tool: {{image: a, profiles: [tools], volumes: ['{written}:/work']}}}}"
        );
        let stack = translate_with(&project, &[("/shop/certs/readme", "1")], &Folders::default()).unwrap();
        assert_eq!(mounts(&stack, "web")[0].starts_with("shop_certs"), is_shared, "{written}");
    }
}

/// The files of this machine.
struct OnDisk;

impl compose::Files for OnDisk {
    fn read(&self, path: &Path) -> std::io::Result<String> {
        std::fs::read_to_string(path)
    }
}

impl Tree for OnDisk {
    fn metadata(&self, path: &Path) -> std::io::Result<Metadata> {
        LocalTree.metadata(path)
    }

    fn entries(&self, folder: &Path) -> std::io::Result<Vec<(PathBuf, Metadata)>> {
        LocalTree.entries(folder)
    }

    fn open(&self, path: &Path) -> std::io::Result<Box<dyn std::io::Read + '_>> {
        LocalTree.open(path)
    }

    fn resolve(&self, path: &Path) -> PathBuf {
        LocalTree.resolve(path)
    }
}

#[test]
fn a_symlink_and_its_target_share_one_copy() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(directory.path().join("data/db")).unwrap();
    std::os::unix::fs::symlink("data", directory.path().join("link")).unwrap();
    let of_service = |volumes: &str, folders: &Folders| {
        let text = format!("{{name: shop, services: {{a: {{image: a, volumes: [{volumes}]}}}}}}");
        std::fs::write(directory.path().join("compose.yaml"), text).unwrap();
        mounts(&translate_in(directory.path(), &OnDisk, folders).unwrap(), "a").join(", ")
    };
    let new = Folders::default();
    let copied = with_volume(VolumeKind::ProjectFolder { path: "./link".into() });

    assert_eq!(of_service("./link:/a", &new), "shop_link /a rw");
    assert_eq!(of_service("./data:/a, ./link/db:/b", &new), "shop_data /a rw, shop_data/db /b rw");
    assert_eq!(of_service("./data:/a, ./link:/b", &copied), "shop_link /a rw, shop_link /b rw");
    assert_eq!(of_service("./data/db:/a", &copied), "shop_link/db /a rw");
}
