//! The only manager runs for a moment with a clock that is far ahead.

use e2e::Lab;

use super::GET_ROUTE;

#[test]
fn certificates_and_tokens_follow_a_corrected_clock() {
    let lab = Lab::swarm("a corrected clock", 1, 0);
    let host = lab.host(1);
    host.sh("swarmctl service create --name web --route web.internal:80 $IMG
             swarmctl route ca >root.pem
             swarmctl token create --role viewer --expires 720h >token")
        .ok();
    let certificate = host.data_root().join("certificates/swarm-node.crt");

    // With the first clock the node's certificate is due for renewal, and with the second it has expired.
    for offset in ["+80d", "+365d"] {
        host.terminate();
        host.sh(&format!("cp {} before.crt", certificate.display())).ok();
        host.launch_with_clock(offset);
        host.wait_output(GET_ROUTE, "not yet valid");
        host.wait_output(&format!("cmp {} before.crt", certificate.display()), "differ");

        host.terminate();
        host.start();
        host.wait_output(GET_ROUTE, "status 200");
        host.wait_output("swarmctl route ls", " ready ");
        host.wait_output("swarmctl info", "ahead of this machine's clock");
        host.sh(&format!("swarmctl -H https://{} --token-file token service ls", host.addr())).prints("web");
    }

    host.sh(r#"swarmctl token create --role viewer --expires 1h
               for end in $(swarmctl token ls --format '{{.Expires}}'); do
                   test $(date -d $end +%s) -lt $(date -d '31 days' +%s)
               done"#)
        .ok();
}
