use super::*;

fn builds(text: &str) -> std::result::Result<Vec<Build>, String> {
    let options = compose::Options { working_directory: "/shop".into(), ..Default::default() };
    let dockerfile = "FROM scratch AS first\nFROM shop-z AS second\nARG X\nFROM shop-y:latest AS third";
    let files = BTreeMap::from([("/shop/compose.yaml", text), ("/shop/Dockerfile", dockerfile)]);

    let project = compose::load(&options, &files, &mut |_| {}).unwrap();
    let translation = crate::translate(&project, &files, &Default::default(), true, &mut |_| {});
    translation.map(|translation| translation.builds).map_err(|error| error.to_string())
}

#[test]
fn a_build_comes_after_its_bases_and_dependencies() {
    let builds = builds(
        "services:
          a: {build: {target: first}, depends_on: [b]}
          b: {build: {target: first, additional_contexts: {extra: 'service:x'}}}
          x: {build: {target: third}}
          y: {build: {target: second}}
          z: {build: {target: first}, depends_on: [y]}",
    )
    .unwrap();

    let described = builds.iter().map(|build| format!("{} {:?}", build.image, build.bases));
    let described = Vec::from_iter(described);
    let position = |line: &str| described.iter().position(|it| it == line).expect(line);
    assert!(position("shop-z {}") < position(r#"shop-y {"shop-z": "shop-z"}"#));
    assert!(position(r#"shop-y {"shop-z": "shop-z"}"#) < position(r#"shop-x {"shop-y:latest": "shop-y"}"#));
    assert!(position(r#"shop-x {"shop-y:latest": "shop-y"}"#) < position(r#"shop-b {"extra": "shop-x"}"#));

    let builds =
        self::builds("services: {a: {build: {target: first}, depends_on: [b]}, b: {build: {target: first}}}");
    assert_eq!(builds.unwrap()[0].image, "shop-b");
}

#[test]
fn builds_that_cannot_work_are_refused() {
    for (text, reason) in [
        ("services: {y: {build: {target: second}}, z: {build: {target: third}}}", "in a circle"),
        ("services: {a: {build: {additional_contexts: {x: 'service:b'}}}}", "has no service b"),
        ("services: {a: {build: {additional_contexts: {x: 'oci-layout://x'}}}}", "expected a folder"),
        (
            "services: {a: {build: {secrets: [key]}}}\nsecrets: {key: {external: true}}",
            "cannot read the swarm's",
        ),
    ] {
        let error = builds(text).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}
