//! Services whose profiles are off.

use std::collections::BTreeMap;

use compose::{Options, Project};

use crate::options;

const SHOP: &str = "
services:
  web: {image: web, networks: [front]}
  base: {build: base, profiles: [tools]}
  seed: {build: {context: seed, additional_contexts: {base: 'service:base'}}, profiles: [tools]}
  migrate: {image: migrate, profiles: [tools], depends_on: [seed, web], networks: [front, admin]}
  broken: {image: broken, profiles: [tools], env_file: missing.env, networks: [front]}
networks: {front: , admin: , unused: }
";

fn load(service: Option<&str>) -> Project {
    let options = Options { service: service.map(Into::into), ..options() };
    compose::load(&options, &BTreeMap::from([("/shop/compose.yaml", SHOP)]), &mut |_| {}).unwrap()
}

#[test]
fn a_wanted_service_enables_only_those_that_it_needs() {
    assert_eq!(load(Some("migrate")).inactive_services(), ["broken"]);
    assert_eq!(load(Some("base")).inactive_services(), ["broken", "migrate", "seed"]);
}

#[test]
fn a_project_remembers_the_objects_that_only_inactive_services_use() {
    let project = load(None);

    let networks = project.inactive_resources("networks").filter_map(|network| network.text_of("name"));

    assert_eq!(Vec::from_iter(networks), ["shop_admin", "shop_default"]);
}
