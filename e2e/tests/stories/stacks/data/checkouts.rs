//! Deploys come from several checkouts of one project.

use e2e::Lab;

use crate::services::assert_has;
use crate::stacks::Project;

const SITE: &str = "
    services:
      app: {<<: *quick, volumes: ['./data:/data', './conf:/conf:ro']}";

pub fn a_fresh_clone_takes_away_only_what_git_has_deleted(lab: &Lab) {
    let project = Project::new(lab, "cloned", SITE);
    for file in ["data/app.ini", "data/old.ini", "conf/site.conf", "conf/old.conf"] {
        project.write(file, "tracked");
    }
    let git = "git -c user.name=ci -c user.email=ci@example.com";
    project.sh(&format!("git init -q; git add .; {git} commit -qm first")).ok();
    project.write("data/uploads/1.jpg", "upload");
    project.write("conf/secret.key", "key");
    project.deploy("");
    let files = || project.exec("app", "find /data /conf -type f | sort | xargs").ok();

    let in_clone = "rm -rf ../ci; git clone -q . ../ci/cloned; cd ../ci/cloned; git rm -q */old.*";
    let said = project.sh(&format!("{in_clone}; swarmctl stack deploy 2>&1")).ok();
    assert_has(&said, &["it keeps uploads/1.jpg", "./conf keeps secret.key"]);
    assert_eq!(files(), "/conf/secret.key /conf/site.conf /data/app.ini /data/uploads/1.jpg");
    project.sh(&format!("{in_clone}; swarmctl stack deploy")).prints("is up to date");
    let said =
        project.sh(&format!("umask 002; {}; swarmctl stack diff 2>&1", in_clone.replace("/ci", "/other")));
    said.prints("./data differs from the deployed checkout only in owners or modes");

    project.sh(&format!("{in_clone}; swarmctl stack deploy --overwrite .")).ok();
    assert_eq!(files(), "/conf/site.conf /data/app.ini");
    project.remove();
}

pub fn overwrite_keeps_the_projects_version_of_a_file_that_a_task_has_written(lab: &Lab) {
    let project = Project::new(lab, "edited", SITE);
    project.write("data/readme", "");
    project.deploy("");
    project.exec("app", "echo port=1 >/data/app.yml").ok();
    project.write("data/app.yml", "port=2");

    project.sh("swarmctl stack deploy").fails("--overwrite PATH");
    project.deploy("--overwrite data/app.yml");

    project.exec("app", "cat /data/app.yml").prints("port=2");
    assert_has(&project.deploy(""), &["is up to date"]);
    project.remove();
}
