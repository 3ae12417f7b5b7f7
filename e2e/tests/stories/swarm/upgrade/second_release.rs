//! The objects that 0.2 has brought, before and after an upgrade.

use e2e::{Lab, TIMEOUT, wait};

/// Creates them, and returns their description.
pub fn create(lab: &Lab) -> String {
    let script = "
        printf first | swarmctl secret create password -
        printf setting | swarmctl config create settings -
        swarmctl service create --detach --name keeper --publish 8081:80 --secret password --config settings \
            --mount 'src=data-{{.Task.Slot}},dst=/data' --stop-grace-period 0s --update-monitor 0s $IMG
        swarmctl service create --name once --mode replicated-job $IMG echo done
        swarmctl service create --detach --name yearly --mode replicated-job --schedule @yearly $IMG true
        docker network create own
        docker run -d --name mine --restart always --network own -p 8082:80 -v notes:/notes --stop-timeout 0 $IMG
        docker exec mine sh -c 'echo mine >/notes/file'
        docker run --name ended $IMG sh -c 'echo bye; exit 3' || true";
    lab.host(1).sh(script).ok();
    lab.host(1).wait_running("keeper", 1);
    lab.host(1).sh("swarmctl task exec keeper.1 -- sh -c 'echo kept >/data/file'").ok();
    describe(lab)
}

fn describe(lab: &Lab) -> String {
    let script = "
        swarmctl task exec keeper.1 -- cat /run/secrets/password /settings /data/file
        swarmctl service ps --quiet keeper once
        swarmctl service logs --raw once
        docker inspect --format '{{.Name}} {{.State.Pid}} {{.State.ExitCode}}' mine ended
        docker exec mine cat /notes/file
        docker logs ended";
    wait("the tasks and containers to answer", TIMEOUT, || {
        let ports = format!("for port in 8081 8082; do curl -sSf -m 2 {}:$port; done", lab.host(1).addr());
        let answers = [lab.host(1).sh(script), lab.bridge_sh(&ports)];
        match answers.iter().find(|answer| !answer.succeeded()) {
            Some(failed) => Err(failed.clone()),
            None => Ok(answers.map(|answer| answer.stdout).concat()),
        }
    })
}

/// Checks that they are as `before`, and that they can be changed.
pub fn check(lab: &Lab, before: &str) {
    assert_eq!(describe(lab), before);
    let script = "
        printf second | swarmctl secret update password - >&2
        swarmctl service update --force once >&2
        docker restart mine >&2
        swarmctl task exec keeper.1 -- cat /run/secrets/password /data/file
        docker exec mine cat /notes/file";
    assert_eq!(lab.host(1).sh(script).ok(), "secondkept\nmine");
}
