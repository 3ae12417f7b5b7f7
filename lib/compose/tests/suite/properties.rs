//! Different spellings of a project give the same result.

use std::collections::BTreeMap;

use compose::Options;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{load, load_with, options};

fn document(keys: &Value) -> String {
    json!({ "services": { "web": keys } }).to_string()
}

/// Loads one document for each set of keys of the service `web`, and returns that service.
fn merged(layers: &[Value]) -> Value {
    let documents = [json!({ "image": "nginx" })].iter().chain(layers).map(document).collect::<Vec<_>>();
    load(&documents.join("\n---\n")).project.unwrap()["services"]["web"].take()
}

fn pairs() -> impl Strategy<Value = BTreeMap<String, String>> {
    prop::collection::btree_map("[A-D]", "[ -#%-~é]{0,8}", 0..4)
}

fn service() -> impl Strategy<Value = Value> {
    let ports = prop::collection::vec("8[0-2](:8[0-2])?(/udp)?", 0..3);
    let volumes = prop::collection::vec("\\./[ab]:/[xyz](:ro)?", 0..3);
    (pairs(), ports, volumes, "[a-c ]{0,6}").prop_map(|(environment, ports, volumes, command)| {
        json!({ "environment": environment, "ports": ports, "volumes": volumes, "command": command })
    })
}

proptest! {
    #[test]
    fn a_list_of_pairs_is_the_same_as_a_mapping(first in pairs(), second in pairs(), key in "environment|labels|sysctls") {
        let list = |pairs: &BTreeMap<_, _>| Vec::from_iter(pairs.iter().rev().map(|(key, value)| format!("{key}={value}")));
        let both = BTreeMap::from_iter(first.iter().chain(&second));
        let expected = merged(&[json!({ &key: both })]);
        prop_assert_eq!(&merged(&[json!({ &key: list(&first) }), json!({ &key: second })]), &expected);
        prop_assert_eq!(&merged(&[json!({ &key: first }), json!({ &key: list(&second) })]), &expected);
    }

    #[test]
    fn the_same_file_twice_changes_nothing(service in service()) {
        prop_assert_eq!(merged(&[service.clone(), service.clone()]), merged(&[service]));
    }

    #[test]
    fn extends_merges_like_a_later_file(mut base in service(), mut changes in service()) {
        let expected = merged(&[base.clone(), changes.clone()]);
        (base["image"], changes["extends"]) = ("nginx".into(), "base".into());
        let project = load(&json!({ "services": { "base": base, "web": changes } }).to_string()).project.unwrap();
        prop_assert_eq!(&project["services"]["web"], &expected);
    }

    /// No value can add keys, refer to other variables, or change on its way through a printed project.
    #[test]
    fn the_value_of_a_variable_stays_text(value in "\\PC{0,12}|[ -~\n\t]{0,12}|[0-9a-fxo_.:+-]{1,6}|null|~|no|<<") {
        let options = Options { environment: [("VALUE".into(), value.clone())].into(), ..options() };
        let file = "services:\n  web:\n    image: a\n    labels:\n      a: ${VALUE}";
        let project = compose::load(&options, &BTreeMap::from([("/shop/compose.yaml", file)]), &mut |_| {}).unwrap();
        prop_assert_eq!(&project.to_json()["services"]["web"]["labels"], &json!({ "a": value.replace('$', "$$") }));
        let printed = load_with(&options, &[("/shop/compose.yaml", &project.to_yaml())]);
        prop_assert_eq!(printed.project, Ok(project.to_json()));
    }
}
