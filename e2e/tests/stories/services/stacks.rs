//! Stacks that share a network.

use e2e::{Lab, TIMEOUT, wait};

use super::assert_has;

pub fn a_short_name_means_the_own_stack(lab: &Lab) {
    let h1 = lab.host(1);
    h1.create_network("proxy", "10.1.31.0/24");
    let deploy = |stack: &str, replicas: u8| {
        let script = format!(
            r#"SERVICE="image: $IMG, networks: [proxy], hostname: {stack}"
            echo "{{version: '3.8', networks: {{proxy: {{external: true}}}}, services: {{
                db: {{$SERVICE}}, app: {{$SERVICE, deploy: {{replicas: {replicas}}}}}}}}}" > {stack}.yml
            docker stack deploy --resolve-image never -c {stack}.yml {stack} 2>&1"#
        );
        lab.host(1).sh(&script).ok()
    };
    deploy("blog", 0);
    deploy("wiki", 1);
    h1.wait_running("blog_db", 1);
    let app = lab.enter(&h1.wait_running("wiki_app", 1)[0]);
    for name in ["blog_db", "wiki_db"] {
        wait(name, TIMEOUT, || Some(app.get(name)).filter(|page| page.succeeded()).ok_or("no answer"));
    }
    (0..10).for_each(|_| assert_has(&app.get("db").ok(), &["hostname=wiki "]));
    for client in ["swarmctl", "docker"] {
        let warned =
            lab.host(1).sh(&format!("{client} service update --detach --label-add a=b wiki_db 2>&1")).ok();
        assert_has(&warned, &["the name db means both wiki_db and blog_db"]);
    }
    // Docker's client prints warnings only for the services that it updates.
    assert_has(&deploy("blog", 0), &["the name db means both blog_db and wiki_db"]);
    lab.host(1).sh("docker stack rm blog wiki; swarmctl network rm proxy").ok();
}
