use std::collections::BTreeMap;

use super::*;

const SHOP: &str = include_str!("tests/shop.yaml");

fn revision(project: &str) -> GetRevisionResponse {
    let files = BTreeMap::from([("/shop/compose.yaml", project)]);
    let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };

    let translation = compose::load(&options, &files, &mut |_| {})
        .and_then(|loaded| translate::translate(&loaded, &files, &Default::default(), false, &mut |_| {}))
        .unwrap_or_else(|error| panic!("{error} in\n{project}"));
    GetRevisionResponse { spec: translation.request.spec, ..Default::default() }
}

fn spec(project: &str) -> StackSpec {
    revision(project).spec.unwrap().try_into().unwrap()
}

fn file(project: &str) -> StackFile {
    StackFile::new("shop", &revision(project)).unwrap()
}

#[test]
fn the_file_translates_to_the_specs_from_which_it_was_written() {
    let written = file(SHOP).to_yaml(Values::Shown);

    let differences = diff::hunks(&format!("{:#?}", spec(SHOP)), &format!("{:#?}", spec(&written)));
    assert!(differences.is_empty(), "{written}\n{}", values::texts(&differences).join("\n"));
}

#[test]
fn a_hidden_value_appears_only_as_changed() {
    let earlier = file(SHOP);
    assert!(!earlier.to_yaml(Values::Hidden).contains("hunter"));
    assert!(earlier.changes_since(&earlier, Values::Hidden).is_empty());

    let hunks = file(&SHOP.replace("hunter2", "hunter3")).changes_since(&earlier, Values::Hidden);
    let text = values::texts(&hunks).join("\n");
    assert!(!text.contains("hunter"), "{text}");
    assert_eq!(text.matches("[changed]").count(), SHOP.matches("hunter2").count(), "{text}");
    assert_eq!(hunks[0].place, "services.web.environment");
}

#[test]
fn the_list_of_a_service_has_defaults_and_drivers_but_no_password() {
    let services = spec(SHOP).services;
    let settings = services.iter().flat_map(|service| settings_of(&service.spec, Values::Hidden));
    let text = String::from_iter(settings.map(|it| format!("{}: {}\n", it.key, it.values.join("; "))));

    for part in
        ["deploy.endpoint_mode: vip\n", "allow-from: shop_web:5432", "o=[hidden]", "source=shop_share"]
    {
        assert!(text.contains(part), "{part} is missing in\n{text}");
    }
    assert!(!text.contains("hunter"), "{text}");
}
