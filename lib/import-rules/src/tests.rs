use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::check;

const LOOP: &str = "impl Reconciler for Loop {}";

#[test]
fn the_workspace_follows_the_rules() {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let roots = crate_roots(workspace);
    assert!(roots.contains(&workspace.join("manager/src/lib.rs")), "{roots:?}");

    let read = |file: &Path| fs::read_to_string(workspace.join(file));
    let mut violations = Vec::new();
    for root in roots {
        violations.extend(check(root.strip_prefix(workspace).unwrap(), &read).unwrap());
    }
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n\n"));
}

/// The libraries, binaries and benchmarks in a directory, and in the packages below it.
fn crate_roots(directory: &Path) -> Vec<PathBuf> {
    let entries =
        |name| fs::read_dir(directory.join(name)).into_iter().flatten().map(|it| it.unwrap().path());

    let mut roots = vec![directory.join("src/lib.rs"), directory.join("src/main.rs")];
    roots.retain(|file| file.exists());

    // The modules that benchmarks share lie beside them.
    let has_main = |file: &PathBuf| file.is_file() && fs::read_to_string(file).unwrap().contains("fn main(");
    roots.extend(entries("src/bin").chain(entries("benches")).filter(has_main));

    let packages = entries("").chain(entries("lib")).filter(|entry| entry.join("Cargo.toml").exists());
    roots.extend(packages.flat_map(|package| crate_roots(&package)));
    roots
}

/// Checks a crate whose root declares the given top-level files.
fn violations(files: &[(&str, &str)]) -> Vec<String> {
    violations_in(Path::new(""), files)
}

fn violations_in(directory: &Path, files: &[(&str, &str)]) -> Vec<String> {
    let modules = files.iter().map(|(name, _)| name.trim_end_matches(".rs"));
    let root =
        String::from_iter(modules.filter(|name| !name.contains('/')).map(|name| format!("mod {name};")));
    let files = [files, &[("lib.rs", &root)]].concat();

    let read = |file: &Path| match files.iter().find(|(name, _)| directory.join(name) == file) {
        Some((_, text)) => Ok(text.to_string()),
        None => Err(io::ErrorKind::NotFound.into()),
    };
    check(&directory.join("lib.rs"), &read).unwrap()
}

#[test]
fn a_circle_is_reported_once_with_its_imports_and_a_remedy() {
    let files = [("a.rs", "use crate::b::B;"), ("b.rs", "use crate::c::C;"), ("c.rs", "use super::a::A;")];
    let expected = "\
Files import each other in a circle:
  a.rs imports b.rs (crate::b::B)
  b.rs imports c.rs (crate::c::C)
  c.rs imports a.rs (super::a::A)
Move what these files share into a file that imports none of them.";

    assert_eq!(violations(&files), [expected]);
}

#[test]
fn every_way_to_name_a_file_is_an_import() {
    for text in [
        "use crate::{a::{self, A}};",
        "use crate::a::A as Other;",
        "use super::a::*;",
        "fn f(_: Vec<crate::a::A>) {}",
        "fn f() { vec![B { field: crate::a::f() }]; }",
        "mod inline { use super::super::a::A; }",
        "#[cfg(not(test))] use crate::a::A;",
        "fn f() { #[cfg(test)] g(); crate::a::f(); }",
    ] {
        assert_eq!(violations(&[("a.rs", "use crate::b::B;"), ("b.rs", text)]).len(), 1, "{text}");
    }
}

#[test]
fn tests_comments_and_other_crates_are_not_imports() {
    for text in [
        "#[cfg(test)] mod tests { use crate::a::A; }",
        "#[cfg(any(test, feature = \"fuzzing\"))] mod fuzzing;",
        "struct B { #[cfg(test)] field: crate::a::A }",
        "/// See [`crate::a`].\nfn f() { println!(\"crate::a::A\"); }",
        "use a::a; fn f() { a::f() }",
    ] {
        assert!(violations(&[("a.rs", "use crate::b::B;"), ("b.rs", text)]).is_empty(), "{text}");
    }
}

#[test]
fn a_file_may_use_the_module_around_it() {
    assert!(violations(&[("a.rs", "mod part; use part::Part;"), ("a/part.rs", "use super::A;")]).is_empty());
}

#[test]
fn a_re_export_hides_no_circle() {
    let files = [
        ("a.rs", "mod x; #[path = \"other/place.rs\"] mod y; pub use {x::X, y::Y};"),
        ("a/x/mod.rs", "use super::Y;"),
        ("other/place.rs", "use super::X;"),
    ];
    assert_eq!(violations(&files).len(), 1);
}

#[test]
fn a_loop_does_not_import_another() {
    for other in [LOOP, "pub async fn run(context: LeaderContext) {}"] {
        let found = violations(&[
            ("a.rs", &format!("mod plan; {LOOP}")),
            ("a/plan.rs", "use crate::b::rules::f;"),
            ("b.rs", &format!("pub mod rules; use rules::f; {other}")),
            ("b/rules.rs", ""),
        ]);

        let [message] = &found[..] else { panic!("{found:?}") };
        assert!(message.contains("control loop:\n  a/plan.rs imports b/rules.rs"), "{message}");
    }
}

#[test]
fn only_the_wiring_imports_a_loop() {
    let imported_by = |file| {
        violations(&[
            ("group.rs", "mod inner; pub use inner::Loop;"),
            ("group/inner.rs", LOOP),
            (file, "use crate::group; fn start() { run(group::Loop) }"),
        ])
    };

    assert!(imported_by("assembly.rs").is_empty());
    assert_eq!(imported_by("api.rs").len(), 1);
}

#[test]
fn the_managers_imports_lead_to_lower_floors() {
    for (from, to, count) in [("api", "rules", 0), ("rules", "api", 1), ("annex", "rules", 1)] {
        let files = [(&*format!("{from}.rs"), &*format!("use crate::{to}::X;")), (&*format!("{to}.rs"), "")];
        assert_eq!(violations_in(Path::new("manager/src"), &files).len(), count, "{from} to {to}");
    }
}

#[test]
fn the_managers_folders_form_no_circle_through_different_files() {
    let files = [
        ("features.rs", "mod a; mod b;"),
        ("features/a.rs", "mod rules; mod service;"),
        ("features/a/rules.rs", ""),
        ("features/a/service.rs", "use crate::features::b::B;"),
        ("features/b.rs", "use super::a::rules::f;"),
    ];

    let found = violations_in(Path::new("manager/src"), &files);
    let [message] = &found[..] else { panic!("{found:?}") };
    assert!(message.starts_with("Folders import each other in a circle"), "{message}");
    assert!(violations(&files).is_empty(), "the rule holds only in the manager");
}
