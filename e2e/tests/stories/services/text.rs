//! Text of users and programs on its way into files and to terminals.

use e2e::{Lab, TIMEOUT, wait};

use super::{QUICK, assert_has};

pub fn a_label_forges_no_lines(lab: &Lab) {
    let (h1, image, label) = (lab.host(1), lab.web_image(), "k=a\n192.0.2.66 db\x1b[2J");
    let create = ["service", "create", "--detach", "--name", "forger", "--replicas", "0", "--label", label];
    let refused = h1.ctl(&[&create[..], &["--hostname", "{{.Service.Labels.k}}", &image]].concat()).refused();
    assert_has(&refused, &["--hostname", "a host name"]);

    h1.ctl(&[&create[..], &[&image]].concat()).ok();
    h1.ctl(&["container", "create", "--name", "forger", "--label", label, &image]).ok();
    let events = "swarmctl events --since 1h --until $(($(date +%s) + 1)) --filter container=forger";
    for command in
        [events, "swarmctl service inspect --pretty forger", "swarmctl ps -a --format 'table {{.Labels}}'"]
    {
        assert_has(&lab.shell(1, command).ok(), &[r"k=a\n192.0.2.66 db\u{1b}[2J"]);
    }
    assert_eq!(h1.ctl(&["service", "inspect", "--format", "k={{.Spec.Labels.k}}", "forger"]).ok(), label);
    lab.shell(1, "swarmctl service rm forger; swarmctl rm forger").ok();
}

pub fn a_long_line_has_one_prefix(lab: &Lab) {
    let program = r"sh -c 'head -c 40000 /dev/zero | tr \\0 x; echo; sleep 1d'";
    let create =
        format!("swarmctl service create --detach --name long {QUICK} --constraint node.hostname==h1");
    lab.shell(1, &format!("{create} $IMG {program}")).ok();
    let (task, line) = (lab.host(1).wait_running("long", 1).remove(0).id, "x".repeat(40_000));
    for command in ["docker service logs -t long".to_owned(), format!("docker logs -t {task}")] {
        wait("the whole line", TIMEOUT, || {
            let output = lab.shell(1, &command).ok();
            if output.ends_with(&line) { Ok(()) } else { Err(output.replace('x', "")) }
        });
    }
    lab.shell(1, "swarmctl service rm long").ok();
}
