//! Text of users and programs on its way into files and to terminals.

use e2e::{Lab, TIMEOUT, wait};

use super::{QUICK, assert_has};

pub fn a_label_forges_no_lines(lab: &Lab) {
    let (h1, image, label) = (lab.host(1), lab.web_image(), "k=a\n192.0.2.66 db\x1b[2J");
    let quoted = e2e::quoted(label);
    let create = format!("swarmctl service create --detach --name forger --replicas 0 --label {quoted}");
    let refused = h1.sh(&format!("{create} --hostname {{{{.Service.Labels.k}}}} {image}")).refused();
    assert_has(&refused, &["--hostname", "a host name"]);

    h1.sh(&format!("{create} {image}")).ok();
    h1.sh(&format!("swarmctl container create --name forger --label {quoted} {image}")).ok();
    let events = "swarmctl events --since 1h --until $(($(date +%s) + 1)) --filter container=forger";
    for command in
        [events, "swarmctl service inspect --pretty forger", "swarmctl ps -a --format 'table {{.Labels}}'"]
    {
        assert_has(&lab.host(1).sh(command).ok(), &[r"k=a\n192.0.2.66 db\u{1b}[2J"]);
    }
    assert_eq!(h1.sh("swarmctl service inspect --format k={{.Spec.Labels.k}} forger").ok(), label);
    lab.host(1).sh("swarmctl service rm forger; swarmctl rm forger").ok();
}

pub fn a_long_line_has_one_prefix(lab: &Lab) {
    let program = r"sh -c 'head -c 40000 /dev/zero | tr \\0 x; echo; sleep 1d'";
    lab.host(1)
        .sh(&format!(
            "swarmctl service create --detach --name long {QUICK} --constraint node.hostname==h1 \
             $IMG {program}"
        ))
        .ok();
    let (task, line) = (lab.host(1).wait_running("long", 1).remove(0).id, "x".repeat(40_000));
    for command in ["docker service logs -t long".to_owned(), format!("docker logs -t {task}")] {
        wait("the whole line", TIMEOUT, || {
            let output = lab.host(1).sh(&command).ok();
            if output.ends_with(&line) { Ok(()) } else { Err(output.replace('x', "")) }
        });
    }
    lab.host(1).sh("swarmctl service rm long").ok();
}
