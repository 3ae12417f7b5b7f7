//! Deploys fail, and say why.

use e2e::Lab;

use super::Project;
use crate::services::assert_has;

const SERVICES: &str = "
    services:
      good: {<<: *quick, environment: [N=1]}
      risky: {<<: *quick, restart: 'no', command: serve, depends_on: [good]}
      last: {<<: *quick, environment: [N=1], depends_on: [risky]}";

/// Deploys a project, and then changes all its services, of which the second one fails.
fn about_to_fail<'a>(lab: &'a Lab, name: &'a str) -> Project<'a> {
    let project = Project::new(lab, name, SERVICES);
    project.deploy("");
    project.edit("compose.yaml", "N=1", "N=2");
    project.edit("compose.yaml", "serve", "[sh, -c, 'echo no such table; exit 3']");
    project
}

pub fn a_failed_deploy_says_why_and_what_became_of_the_others(lab: &Lab) {
    let project = about_to_fail(lab, "failing");

    let failed = project.sh("swarmctl stack deploy");

    assert_eq!(failed.code, 1, "{failed}");
    let words = ["no such table", "service failing_risky has failed", "exit (3)"];
    assert_has(&failed.stderr, &words);
    assert_has(
        &failed.stderr,
        &["updated: failing_good", "not updated: failing_last", "stack rollback failing"],
    );
    assert_eq!([project.variable("good", "N"), project.variable("last", "N")], ["2", "1"]);
    assert_eq!(project.sh("swarmctl stack deploy").code, 1, "the same project must fail again");

    project.sh("swarmctl stack rollback failing").ok();
    assert_eq!(project.history(), ["1 Deployed deploy", "2 Failed deploy", "3 Deployed rollback to 1"]);
    project.exec("risky", "pidof httpd").ok();
    project.remove();
}

pub fn an_atomic_deploy_takes_the_whole_stack_back(lab: &Lab) {
    let project = about_to_fail(lab, "atomic");
    let last = project.task("last").id;

    let failed = project.sh("swarmctl stack deploy --atomic");

    assert_eq!(failed.code, 1, "{failed}");
    assert_has(&failed.stderr, &["no such table", "stack atomic was taken back by a rollback to 1"]);
    assert_eq!((project.variable("good", "N"), project.task("last").id), ("1".into(), last));
    project.exec("risky", "pidof httpd").ok();

    project.sh("swarmctl stack deploy --atomic atomic-new").fails("were removed again");
    assert!(!project.sh("swarmctl stack ls").ok().contains("atomic-new"));
    project.remove();
}

pub fn a_refused_project_names_its_line_and_changes_nothing(lab: &Lab) {
    for (service, error) in [
        ("uts: host", "compose.yaml:4: services.b.uts: "),
        ("privileged: true", "compose.yaml:4: services.b.privileged: "),
        ("deploy: {placement: {constraints: [zone]}}", "compose.yaml:4: services.b.deploy.placement: "),
        ("ports: ['8106:80']", "compose.yaml:4: services.b.ports: "),
        ("networks: [missing]", "compose.yaml:4: services.b: network \"missing\" was not found"),
    ] {
        let text = format!(
            "
            services:
              a: {{<<: *quick, ports: ['8106:80']}}
              b: {{<<: *quick, {service}}}
            networks: {{missing: {{external: true}}}}"
        );
        let project = Project::new(lab, "refused", &text);

        assert_has(&project.sh("swarmctl stack deploy").refused(), &[error]);

        assert!(!project.sh("swarmctl service ls; swarmctl network ls").ok().contains("refused_"));
    }
}
