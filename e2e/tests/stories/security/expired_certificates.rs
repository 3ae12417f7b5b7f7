//! A swarm that was off until all its certificates had expired.

use e2e::{Lab, TIMEOUT, wait};

#[test]
fn managers_with_expired_certificates_form_the_swarm_again() {
    let lab = Lab::swarm("expired certificates", 3, 0);
    let h1 = lab.host(1);
    h1.create_network("before", "10.0.9.0/24");
    let ids = h1.nodes().into_iter().map(|node| node.id).collect::<Vec<_>>();
    lab.hosts().iter().for_each(|host| host.kill());
    lab.hosts().iter().for_each(|host| host.launch_with_clock("+365d"));
    lab.hosts().iter().for_each(|host| host.wait_ready());
    for name in ["h1", "h2", "h3"] {
        h1.wait_status(name, "Ready", TIMEOUT);
    }
    assert_eq!(h1.nodes().into_iter().map(|node| node.id).collect::<Vec<_>>(), ids);
    h1.create_network("afterwards", "10.0.10.0/24");
    assert!(lab.host(3).sh("swarmctl network ls").ok().contains("before"));
}

#[test]
fn a_removed_manager_with_an_expired_certificate_reports_its_removal() {
    let lab = Lab::swarm("a removed manager with an expired certificate", 3, 0);
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    h3.kill();
    h1.sh("swarmctl node demote h3").ok();
    wait("h3 to be removed", TIMEOUT, || {
        let removed = h1.sh("swarmctl node rm --force h3");
        if removed.succeeded() { Ok(()) } else { Err(removed) }
    });
    h1.kill();
    h2.kill();

    // h3 does not know that it was removed, so it renews its own certificate; the others refuse it.
    lab.hosts().iter().for_each(|host| host.launch_with_clock("+365d"));
    h3.wait_ready();
    wait("h3 to say that it was removed", TIMEOUT, || {
        let swarm = &h3.sh("swarmctl info --format json").objects()[0]["Swarm"];
        let error = swarm["Error"].as_str().unwrap_or_default();
        if error.contains("was removed") { Ok(()) } else { Err(swarm.to_string()) }
    });
    assert_eq!(h1.nodes().len(), 2);
}

#[test]
fn one_command_readmits_a_worker_whose_certificate_has_expired() {
    let lab = Lab::swarm("an expired worker", 1, 1);
    let [h1, h2] = [1, 2].map(|number| lab.host(number));
    let id = h1.node("h2").id;
    h1.sh("swarmctl node readmit h2").fails("needs no readmission");

    lab.hosts().iter().for_each(|host| host.kill());
    lab.hosts().iter().for_each(|host| host.launch_with_clock("+365d"));
    h1.wait_ready();
    h2.wait_output("swarmctl info", "certificate expired at");
    h2.wait_output("swarmctl info", &format!("swarmctl node readmit {id}"));

    h1.sh("swarmctl node readmit h2
           swarmctl service create --detach --name web --constraint node.hostname==h2 $IMG")
        .ok();
    h1.wait_running("web", 1);
    assert_eq!(h1.node("h2").id, id);
    h1.sh("swarmctl audit").prints("node readmit");
}
