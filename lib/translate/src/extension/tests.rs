use std::process::Command;

use proto::model::StackSpec;
use proto::stack::DeployStackRequest;
use serde_json::{Map, Value, json};
use settings::Shape;

use super::*;
use crate::{Folders, translate};

/// The definitions of the schema, each with the place of its section in [`example`].
const PLACES: [(&str, &str); 5] = [
    ("service", "/services/db/x-swarmd"),
    ("port", "/services/db/ports/0/x-swarmd"),
    ("network", "/networks/default/x-swarmd"),
    ("volume", "/volumes/data/x-swarmd"),
    ("stack", "/x-swarmd"),
];

fn files(text: &str) -> BTreeMap<&str, &str> {
    BTreeMap::from([("/shop/compose.yaml", text), ("/shop/file", "content")])
}

fn load(text: &str) -> Project {
    let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };
    compose::load(&options, &files(text), &mut |_| {}).unwrap()
}

/// A warning counts as an error.
fn request(project: &(impl ToString + ?Sized)) -> std::result::Result<DeployStackRequest, String> {
    let text = project.to_string();
    let mut warning = None;
    let translation =
        translate(&load(&text), &files(&text), &Folders::default(), true, &mut |it| warning = Some(it));
    warning.map_or(translation, Err).map(|it| it.request).map_err(|error| error.to_string())
}

fn properties(definition: &str) -> Map<String, Value> {
    let schema: Value = serde_json::from_str(SCHEMA).unwrap();
    schema["definitions"][definition]["properties"].as_object().unwrap().clone()
}

/// A project with the schema's example for every key.
fn example() -> Value {
    let section = |definition| {
        Map::from_iter(properties(definition).into_iter().map(|(key, it)| (key, it["examples"][0].clone())))
    };
    json!({
        SECTION: section("stack"),
        "services": {
            "api": { "image": "a" },
            "db": {
                "image": "a", "secrets": ["password"], "configs": ["site"], "volumes": ["data:/data"],
                "ports": [{ "target": 80, SECTION: section("port") }],
                SECTION: section("service"),
            },
        },
        "networks": { "default": { SECTION: section("network") } },
        "volumes": { "data": { SECTION: section("volume") } },
        "secrets": { "password": { "file": "file" } },
        "configs": { "site": { "file": "file" } },
    })
}

/// Returns the example with another value, and without the keys that this value rules out.
fn edited(place: &str, key: &str, value: &Value) -> Value {
    let ruled_out: &[&str] = match (key, value.as_str()) {
        ("failover", Some("manual")) => &["max-age", "lease"],
        ("copy-mode", Some("stop")) => &["max-pause", "before-copy", "after-copy", "hook-timeout"],
        ("image-updates", Some("notify")) => &["image-update-delay"],
        ("image-updates", Some("off")) => &["image-update-delay", "image-check-every"],
        _ => &[],
    };

    let mut project = example();
    let section = project.pointer_mut(place).unwrap().as_object_mut().unwrap();
    section.retain(|key, _| !ruled_out.contains(&key.as_str()));
    section.insert(key.into(), value.clone());
    project
}

#[test]
fn the_schema_and_the_reference_have_the_keys_of_the_tables() {
    fn shapes<T>(table: &[Setting<T>]) -> Vec<(String, bool)> {
        table.iter().map(|setting| (setting.name.into(), setting.shape == Shape::List)).collect()
    }
    let reference = include_str!("../../../../docs/reference/x-swarmd.md");
    let of_service = [shapes(&SETTINGS), shapes(OF_SERVICE)].concat();
    let of_volume = [shapes(OF_VOLUME), shapes(volume::SETTINGS), shapes(backup::SETTINGS)].concat();
    let of_stack =
        [shapes(OF_STACK), shapes(OF_IMAGES), shapes(volume::STANDBY_SETTINGS), shapes(backup::SETTINGS)]
            .concat();
    let tables = [of_service, shapes(OF_PORT), shapes(OF_NETWORK), of_volume, of_stack];

    for ((definition, _), table) in PLACES.into_iter().zip(tables) {
        assert_eq!(table.iter().find(|(key, _)| !reference.contains(&format!("`{key}`"))), None);

        let described = properties(definition).into_iter().map(|(key, it)| (key, it["items"].is_object()));
        assert_eq!(BTreeMap::from_iter(described), BTreeMap::from_iter(table));
    }
}

#[test]
fn each_key_of_the_schema_has_an_effect_and_takes_exactly_its_words() {
    for (definition, place) in PLACES {
        for (key, property) in properties(definition) {
            // The example of this key is its default.
            let value = if key == "copy-mode" { json!("stop") } else { property["examples"][0].clone() };
            let mut project = edited(place, &key, &value);
            let complete = request(&project).unwrap();
            project.pointer_mut(place).unwrap().as_object_mut().unwrap().remove(&key);
            assert!(request(&project).as_ref() != Ok(&complete), "{key} has no effect");

            let Some(words) = property["anyOf"][0]["enum"].as_array() else { continue };
            for word in words {
                request(&edited(place, &key, word)).unwrap();
            }

            project.pointer_mut(place).unwrap()[&key] = "other".into();
            let refusal = request(&project).unwrap_err();
            let (_, offered) = refusal.split_once("is not one of ").unwrap();
            let described = BTreeSet::from_iter(words.iter().filter_map(Value::as_str));
            assert_eq!(described, offered.split(", ").collect());
        }
    }
}

/// Asks Python's `jsonschema` whether each project is valid.
fn validate(projects: &[Value]) -> Vec<bool> {
    const SCRIPT: &str = "
import json, sys
from jsonschema import Draft7Validator
schema = json.loads(sys.argv[1])
Draft7Validator.check_schema(schema)
print(json.dumps([Draft7Validator(schema).is_valid(it) for it in json.load(open(sys.argv[2]))]))";

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, json!(projects).to_string()).unwrap();
    let output =
        Command::new("/usr/bin/python3").args(["-c", SCRIPT, SCHEMA]).arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn a_validator_with_the_schema_agrees_with_the_parser() {
    let mut edits = vec![
        ("", SECTION.to_owned(), json!({})),
        ("/services/api", "deploy".into(), json!({ SECTION: {} })),
        ("/services/api", SECTION.into(), json!({})),
        ("/services/api", SECTION.into(), json!([])),
        ("/services/api", SECTION.into(), json!({ "allow-from": [], "at-most-one": "${UNSET:-true}" })),
        ("/services/api", SECTION.into(), json!({ "replicas": 3 })),
        (PLACES[1].1, "allow".into(), json!([])),
    ];
    for (definition, place) in PLACES {
        edits.push((place, "unknown".into(), json!("a")));

        for (key, property) in properties(definition) {
            let example = &property["examples"][0];
            let item = example.get(0).unwrap_or(example);
            let mut values =
                vec![json!(item), json!([item]), json!([[item]]), json!({ "a": item }), Value::Null];
            if let Some(words) = property["anyOf"][0]["enum"].as_array() {
                values.extend(words.iter().cloned().chain([json!("other"), json!(7)]));
            }
            edits.extend(values.into_iter().map(|value| (place, key.clone(), value)));
        }
    }

    let projects = Vec::from_iter(edits.iter().map(|(place, key, value)| edited(place, key, value)));
    for ((edit, project), is_valid) in edits.iter().zip(&projects).zip(validate(&projects)) {
        let refusal = request(project).err();
        assert_eq!(refusal.is_none(), is_valid, "{edit:?}: {refusal:?}");
    }
}

#[test]
fn labels_mean_the_same_as_the_section() {
    let mut project = example();
    let service = &mut project["services"]["db"];
    let section = service.as_object_mut().unwrap().remove(SECTION).unwrap();
    for (key, value) in section.as_object().unwrap() {
        service["deploy"]["labels"][format!("swarmd.{key}")] = match value {
            Value::Array(items) => Vec::from_iter(items.iter().filter_map(Value::as_str)).join(",").into(),
            single => single.clone(),
        };
    }

    assert_eq!(request(&project).unwrap(), request(&example()).unwrap());
}

#[test]
fn a_printed_project_keeps_its_settings_and_the_secrets_of_its_routes() {
    let mut example = example();
    example["services"]["api"][SECTION] = json!({ "routes": "api.test:80,tls=secret:star" });
    example["secrets"]["star"] = json!({ "file": "file" });
    let expected = request(&example).unwrap();
    assert_eq!(expected.secrets.len(), 2);

    let mut project = load(&example.to_string());
    check_settings(&mut project, &mut |_| {}).unwrap();

    assert_eq!(request(&project.to_yaml()).unwrap(), expected);
    assert_eq!(request(&project.to_json_with(SECTION)).unwrap(), expected);
}

#[test]
fn rules_get_full_names_and_an_empty_list_allows_nothing() {
    for (rules, expected) in [
        ("[db:80, Backup, other, db:80]", "shop_db:80 shop_backup other"),
        ("[]", "none"),
        ("['${UNSET:-}']", "none"),
    ] {
        let project = format!(
            "services: {{db: {{image: a, x-swarmd: {{allow-from: {rules}}}}}, backup: {{image: a, profiles: [b]}}}}"
        );
        let spec = StackSpec::try_from(request(&project).unwrap().spec.unwrap()).unwrap();
        assert_eq!(Vec::from_iter(spec.services[0].spec.inbound.words()).join(" "), expected);
    }
}

#[test]
fn a_mistake_is_reported_with_its_place() {
    for (keys, expected) in [
        ("x-swarmd: {allow_from: a}", "x-swarmd.allow_from: unknown key; did you mean \"allow-from\"?"),
        ("x-swarmd: {allow-from: [a, 'a:0']}", "x-swarmd.allow-from[1]: \"a:0\": expected one port"),
        ("x-swarmd: {allow-from: [{a: 80}]}", "x-swarmd.allow-from[0]: expected"),
        ("x-swarmd: {allow-from: null}", "x-swarmd.allow-from: expected"),
        ("x-swarmd: {allow-egress: [example.com:443]}", "expected an address, a subnet or any,"),
        ("x-swarmd: {rebalance: [never]}", "x-swarmd.rebalance: expected"),
        ("x-swarmd: {replicas: 1..3}", "x-swarmd: scale-on: it is missing"),
        ("x-swarmd: {pinned-secrets: a}", "pinning \"a\" has no effect"),
        ("x-swarmd: {routes: [q.test:80,basic-auth=secret:u]}", "one pair of quotes"),
        ("x-swarmd: {routes: [q.test:80,sticky]}", "one pair of quotes"),
        ("deploy: {labels: [swarmd.routes=q.test:80,basic-auth=secret:u]}", "protects no route"),
        ("x-swarmd: [routes]", "x-swarmd: expected a mapping"),
        ("x-swarmd: {routes: []}, deploy: {labels: [swarmd.routes=a:1]}", "keep only one"),
        ("x-Swarmd: {routes: []}", "in lower case"),
        ("x-swarm: {routes: []}", "did you mean \"x-swarmd\"?"),
        ("x-swarmd.allow-from: a", "keys under \"x-swarmd\""),
        ("x-swarmd-policy: a", "keys under \"x-swarmd\""),
        ("x-allow-from: a", "keys under \"x-swarmd\""),
        ("deploy: {x-swarmd: {}}", "deploy.x-swarmd: it has no effect here"),
        ("ports: [{target: 80, x-swarmd: {allow: []}}]", "allow: expected an IP address"),
        ("networks: [shared]", "networks.shared.x-swarmd: only an overlay"),
    ] {
        let networks = "networks: {shared: {external: true, x-swarmd: {policy: deny}}}";
        let error = request(&format!("{{services: {{a: {{image: a, {keys}}}}}, {networks}}}")).unwrap_err();
        assert!(error.starts_with("compose.yaml:1: ") && error.contains(expected), "{error}");
    }
}

/// The service that results from a later document, and the one that results from `extends`.
fn merged(earlier: &str, later: &str) -> [Node; 2] {
    let projects = [
        format!("services: {{a: {{image: a, {earlier}}}}}\n---\nservices: {{a: {{{later}}}}}"),
        format!("services: {{base: {{image: a, {earlier}}}, a: {{extends: base, {later}}}}}"),
    ];
    projects.map(|text| load(&text).root().at(&["services", "a"]).unwrap().clone())
}

#[test]
fn a_later_file_replaces_a_route_only_if_it_says_so() {
    let project = |tag| {
        format!(
            "services: {{a: {{image: a, x-swarmd: {{routes: ['a.test:80']}}}}}}\n---\n\
             services: {{a: {{x-swarmd: {{routes: {tag} ['a.test:80,tls=none']}}}}}}"
        )
    };

    let error = request(&project("")).unwrap_err();
    assert!(error.starts_with("compose.yaml:3: ") && error.contains("routes: !override"), "{error}");
    request(&project("!override")).unwrap();
}

#[test]
fn a_repeated_port_keeps_its_section_but_no_other_extension() {
    let with = |section: &str| format!("[{{target: 80, published: 9000, x-swarmd: {section}}}]");
    let earlier = "ports: [{target: 80, published: 9000, x-other: 1, x-swarmd: {allow: 192.0.2.0/24}}]";

    for (later, expected) in [
        ("['9000:80']".into(), "[192.0.2.0/24]"),
        ("['9000-9001:80-81/tcp']".into(), "[192.0.2.0/24]"),
        (with("{}"), "[192.0.2.0/24]"),
        (with("{allow: 10.0.0.0/8}"), "[192.0.2.0/24, 10.0.0.0/8]"),
        (with("{allow: !override [10.0.0.0/8]}"), "[10.0.0.0/8]"),
        (with("!reset {}"), "[]"),
        ("!override ['9000:80']".into(), "[]"),
    ] {
        for service in merged(earlier, &format!("ports: {later}")) {
            let port = &service.items("ports")[0];
            assert_eq!(format!("{:?}", allowed_clients(port).unwrap()), expected, "{later}");
            assert!(port.get("x-other").is_none());
        }
    }
}

#[test]
fn a_later_value_adds_to_a_list_and_replaces_any_other_setting() {
    for Setting { name, shape, .. } in SETTINGS.iter() {
        let section = |value: &str| format!("x-swarmd: {{{name}: {value}}}");
        let cases: &[_] = match shape {
            Shape::Single => &[("a", "b", "b")],
            Shape::List => {
                &[("a", "b", "a b"), ("[a]", "b", "a b"), ("a", "[b]", "a b"), ("a", "!override b", "b")]
            }
        };

        for &(earlier, later, expected) in cases {
            for service in merged(&section(earlier), &section(later)) {
                let section = service.get(SECTION).unwrap();
                let items = section.texts_of(name).join(" ");
                assert_eq!(section.text_of(name).unwrap_or(&items), expected, "{name}: {earlier}, {later}");
            }
        }
    }
}

#[test]
fn a_misspelled_option_of_a_network_gets_a_suggestion() {
    for (option, expected) in [
        ("polcy", "did you mean \"policy\"?"),
        ("swarmd.policy", "did you mean \"policy\"?"),
        ("com.docker.network.bridge.name", "becomes an overlay"),
    ] {
        let network = json!({ "driver_opts": { option: "deny" } });
        let project = json!({ "services": { "a": { "image": "a" } }, "networks": { "default": network } });
        let warning = request(&project).unwrap_err();
        assert!(warning.ends_with(expected), "{warning}");
    }
}

#[test]
fn a_later_list_that_allows_nothing_replaces_the_rules() {
    let section = |rules: &str| format!("x-swarmd: {{allow-from: {rules}, allow-egress: {rules}}}");

    for later in ["[]", "none", "[None]"] {
        for service in merged(&section("any"), &section(later)) {
            let (settings, _) = of_service(&service).unwrap();
            assert_eq!(
                Vec::from_iter(settings.spec.inbound.words().chain(settings.task.egress.words())),
                ["none"; 2]
            );
        }
    }
}

#[test]
fn a_section_that_is_no_extension_gets_a_suggestion() {
    let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };

    for key in ["swarmd", "x_swarmd", "X-Swarmd"] {
        let text = format!("services: {{a: {{image: a, {key}: {{}}}}}}");
        let error = compose::load(&options, &files(&text), &mut |_| {}).err().unwrap().to_string();
        assert!(error.ends_with("did you mean \"x-swarmd\"?"), "{error}");
    }
}

fn with_route(route: &Value) -> Value {
    json!({
        "services": { "auth": { "image": "a" }, "web": { "image": "a", SECTION: { "routes": [route] } } },
        "secrets": { "users": { "file": "file" } },
        "configs": { "page": { "file": "file" } },
    })
}

#[test]
fn a_route_as_a_mapping_names_the_objects_of_its_project() {
    let project = with_route(&json!({
        "route": "shop:80",
        "basic-auth": "secret:users",
        "forward-auth": "http://auth:9091/verify",
        "allow": ["10.0.0.0/8", "::1"],
        "response-header": { "Server": null, "Vary": "a, b" },
        "maintenance": "config:page",
        "weight": 5,
    }));
    let request = request(&project).unwrap();
    assert_eq!((request.secrets.len(), request.configs.len()), (1, 1));

    let stack = StackSpec::try_from(request.spec.unwrap()).unwrap();
    let route = stack.services.iter().find_map(|service| service.spec.routes.first()).unwrap();
    assert_eq!(
        route.to_string(),
        "shop:80,basic-auth=secret:shop_users,forward-auth=http://shop_auth:9091/verify,allow=10.0.0.0/8,allow=::1,\
         response-header=-Server,\"response-header=Vary:a, b\",maintenance=config:shop_page,weight=5"
    );
    assert_eq!(validate(&[project]), [true]);
}

#[test]
fn an_empty_option_never_opens_a_route() {
    for option in ["allow", "basic-auth", "forward-auth"] {
        for empty in [json!("${UNSET:-}"), json!(["${UNSET:-}"]), json!([]), json!({}), Value::Null] {
            let refusal = request(&with_route(&json!({ "route": "shop:80", option: empty }))).unwrap_err();
            assert!(refusal.contains(option), "{refusal}");
        }
    }
}

#[test]
fn the_schema_and_the_reference_have_the_options_of_routes() {
    let refusal = "shop:80,other".parse::<Route>().unwrap_err().0;
    let (names, _) = refusal.trim_start_matches("only the options ").split_once('.').unwrap();
    let names = BTreeSet::from_iter(names.replace(" and ", ", ").split(", ").map(String::from));

    let described = properties("route").into_iter().map(|(key, _)| key).filter(|key| key != "route");
    assert_eq!(names, BTreeSet::from_iter(described));
    assert_eq!(names.iter().find(|name| Route::option_name(name).is_none()), None);

    let reference = include_str!("../../../../docs/reference/route-options.md");
    assert_eq!(names.iter().find(|name| !reference.contains(&format!("| `{name}"))), None);
}
