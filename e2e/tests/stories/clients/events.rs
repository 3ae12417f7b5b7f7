//! A program follows the events of a swarm over one connection, while the node's part in the swarm changes.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::net::UnixStream;

use e2e::engine_api::clients;
use e2e::{Host, Lab, TIMEOUT, wait};
use serde_json::{Value, json};

struct Stream(BufReader<UnixStream>);

impl Stream {
    fn open(host: &Host, filters: &Value) -> Self {
        let filters = filters.to_string().replace('"', "%22");
        let mut reader =
            BufReader::new(host.send_to_api(&format!("GET /events?filters={filters} HTTP/1.0\r\n\r\n")));
        assert!(
            reader.by_ref().lines().map(Result::unwrap).any(|line| line.is_empty()),
            "the answer has a head"
        );
        Self(reader)
    }

    /// Skips events until one has all of the words, which are its type, its action and `attribute=value`.
    #[track_caller]
    fn expect(&mut self, words: &str) -> Value {
        let mut seen = Vec::new();
        for line in self.0.by_ref().lines().map_while(Result::ok) {
            let event: Value = serde_json::from_str(&line).unwrap();
            let has = |word: &str| match word.split_once('=') {
                Some((name, value)) => event["Actor"]["Attributes"][name] == value,
                None => event["Type"] == word || event["Action"] == word,
            };
            if words.split(' ').all(has) {
                return event;
            }
            seen.push(line);
        }
        panic!("no event has {words:?}: {seen:#?}");
    }
}

#[test]
fn event_streams_go_on_over_init_promotion_and_a_new_leader() {
    let lab = Lab::new("events", 2);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    let ([h1, h2], of_swarm) = ([1, 2].map(|number| lab.host(number)), json!({ "scope": ["swarm"] }));
    let (mut first, mut second) = (Stream::open(h1, &of_swarm), Stream::open(h2, &of_swarm));
    h1.init("");
    a_service_and_its_task_have_events(&lab, &mut first);

    h2.join(&h1.token("worker"), h1).ok();
    first.expect("node update name=h2 state.new=ready");
    h1.sh("swarmctl node promote h2").ok();
    first.expect("node update name=h2 role.old=worker role.new=manager");
    wait("the new manager to have events", TIMEOUT, || {
        h1.sh("swarmctl service update --detach --force idle").ok();
        let events = h2.sh("swarmctl events --since 1 --until 0s --filter service=idle").ok();
        assert!(!events.contains("create"), "old entries of the log are no events: {events}");
        if events.is_empty() { Err("none") } else { Ok(()) }
    });

    h2.sh("swarmctl node demote h1").ok();
    second.expect("node update name=h1 role.new=worker");
    wait("the new leader to take a change", TIMEOUT, || {
        let drained = h2.sh("swarmctl node update --availability drain h1");
        if drained.succeeded() { Ok(()) } else { Err(drained) }
    });
    second.expect("node update name=h1 availability.old=active availability.new=drain");
}

fn a_service_and_its_task_have_events(lab: &Lab, events: &mut Stream) {
    let (h1, image) = (lab.host(1), lab.web_image());
    let mut of_task = Stream::open(h1, &json!({ "label": ["com.docker.swarm.service.name=web"] }));
    h1.sh(&format!("swarmctl service create -d --name idle --replicas 0 {image}")).ok();
    h1.sh("swarmctl network create --driver overlay net").ok();
    assert_eq!(events.expect("network create name=net")["scope"], "swarm");
    let id = h1
        .sh(&format!(
            "swarmctl service create -d --name web --stop-grace-period 0s --update-monitor 1ms \
             {image}"
        ))
        .ok();
    assert_eq!(events.expect("service create name=web")["Actor"]["ID"], id.trim());
    of_task.expect("container create");
    assert_eq!(of_task.expect("container start")["scope"], "local");

    h1.sh("swarmctl service update -d --replicas 0 web").ok();
    events.expect("service update name=web replicas.old=1 replicas.new=0");
    for words in ["stop", "die", "destroy"] {
        of_task.expect(words);
    }
    h1.sh("swarmctl service update -d --no-resolve-image --image other:1 web").ok();
    events.expect("service update image.new=other:1");
    h1.sh("swarmctl service rm web").ok();
    let nanos = events.expect("service remove name=web")["timeNano"].as_u64().unwrap();
    let until = format!("{}.{:09}", nanos / 1_000_000_000, nanos % 1_000_000_000);
    for client in clients() {
        let past = h1
            .sh_with(
                &client,
                &format!(
                    "docker events --since 1 --until {until} -f type=service -f service=web -f event=remove"
                ),
            )
            .ok();
        assert!(past.lines().count() == 1 && past.ends_with("(name=web)"), "{past}");
    }
}
