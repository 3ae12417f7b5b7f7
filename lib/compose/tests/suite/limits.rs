//! Small files cannot make the loader run for long, use much memory, or overflow its stack.

use crate::{load, load_with, options, web};

#[track_caller]
fn assert_refused(files: &[(&str, &str)], reason: &str) {
    let error = load_with(&options(), files).project.map(drop).unwrap_err();
    assert!(error.contains(reason), "{error}");
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (1..=count).map(|number| line(number) + "\n").collect()
}

#[test]
fn whatever_multiplies_its_input_is_refused() {
    let aliases = lines(40, |n| format!("x-{n}: &a{n} [*a{0}, *a{0}, *a{0}]", n - 1));
    assert_refused(
        &[("/shop/compose.yaml", &format!("x-0: &a0 {}\n{aliases}", "a".repeat(999)))],
        "too large",
    );

    let variables = "A=a\n".to_owned() + &lines(64, |_| "A=$A$A".into());
    assert_refused(&[("/shop/compose.yaml", "services: {}"), ("/shop/.env", &variables)], "too large");

    let ports = web(&format!("ports:\n{}", lines(50, |_| "- 1-65535".into())));
    assert_refused(&[("/shop/compose.yaml", &ports)], "too large");

    let base = web(&format!("hostname: {}", "a".repeat(1 << 20)));
    let copies = base + &lines(200, |n| format!("  copy{n}: {{extends: web}}"));
    assert_refused(&[("/shop/compose.yaml", &copies)], "too large");

    let mut files =
        Vec::from_iter((0..40).map(|n| (format!("/shop/{n}"), format!("include: ['{0}', '{0}']", n + 1))));
    files
        .extend([("/shop/40".into(), String::new()), ("/shop/compose.yaml".into(), "include: ['0']".into())]);
    assert_refused(&Vec::from_iter(files.iter().map(|(path, text)| (&**path, &**text))), "too large");
}

#[test]
fn circles_are_refused_with_their_members() {
    let files =
        [("/shop/compose.yaml", "include: [a.yaml]"), ("/shop/a.yaml", "include: [./b/../compose.yaml]")];
    assert_refused(&files, "include goes in a circle: a.yaml → compose.yaml → a.yaml");
    let services = "services: {a: {extends: b}, b: {extends: a}}";
    assert_refused(&[("/shop/compose.yaml", services)], "extends goes in a circle: a → b → a");
    assert_refused(&[("/shop/compose.yaml", "x-a: &a [*a]")], "the alias is inside its own anchor");
}

#[test]
fn deep_nesting_is_refused() {
    for file in [
        format!("x-a: {}{}", "[".repeat(100), "]".repeat(100)),
        "x-0: &a0 a\n".to_owned() + &lines(100, |n| format!("x-{n}: &a{n} [*a{}]", n - 1)),
        format!("x-a: {}{}", "${A:-".repeat(100), "}".repeat(100)),
        "services:\n  s0: {image: a}\n".to_owned()
            + &lines(100, |n| format!("  s{n}: {{extends: s{}}}", n - 1)),
    ] {
        assert_refused(&[("/shop/compose.yaml", &file)], "more than 64 levels deep");
    }
}

#[test]
fn a_long_chain_of_dependencies_loads() {
    let services = lines(6000, |n| format!("  s{n}: {{image: a, depends_on: [s{}]}}", n + 1));
    let project = load(&format!("services:\n{services}  s6001: {{image: a}}")).project.unwrap();
    assert_eq!(project["services"].as_object().unwrap().len(), 6001);
}
