//! Compose is the judge: a project goes through the same life under Compose on dockerd and as a stack on three nodes.
//!
//! After each step, the services of both sides must see the same, except for the deliberate `differences`.

mod differences;
mod folders;
mod life;
mod run;
mod services;
mod side;
mod starts;
mod verdict;
mod view;
mod volumes;

use expect_test::expect_file;

use self::life::Folders;

#[test]
fn services_change_as_under_compose() {
    run::compare(&services::life());
}

#[test]
fn services_start_and_reach_each_other_as_under_compose() {
    run::compare(&starts::life());
}

#[test]
fn volumes_keep_what_they_keep_under_compose() {
    run::compare(&volumes::life());
}

#[test]
fn copied_folders_show_what_they_show_under_compose() {
    run::compare(&folders::life(Folders::Copied));
}

#[test]
fn folders_in_place_are_those_of_compose() {
    run::compare(&folders::life(Folders::InPlace));
}

#[test]
fn the_reference_lists_the_differences_that_the_lives_show() {
    let lives = [services::life(), volumes::life(), folders::life(Folders::Copied)];
    let steps = lives.iter().flat_map(|life| &life.steps);
    let shown = Vec::from_iter(steps.flat_map(|step| &step.expected).map(|expected| expected.difference));

    for difference in differences::ALL {
        assert!(shown.contains(&difference), "no life shows {difference:?}");
    }
    for difference in shown {
        assert!(differences::ALL.contains(&difference), "the list lacks {difference:?}");
    }

    expect_file!["../../../../docs/reference/compose-differences.md"].assert_eq(&differences::page());
}
