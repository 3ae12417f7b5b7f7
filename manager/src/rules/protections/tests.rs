use std::time::SystemTime;

use proto::model::{Policy, TaskSpec};
use raft_store::Transaction;

use super::*;
use crate::fixtures;

/// Each word is a route, or `from:RULES`, `to:RULES` or `port:CLIENTS` with a list that may be empty.
fn spec(words: &str) -> ServiceSpec {
    fn list<T: std::str::FromStr>(text: &str) -> Vec<T> {
        text.split_terminator(',').map(|item| item.parse().ok().unwrap()).collect()
    }

    let mut spec = ServiceSpec::clone(&fixtures::service(1, &[]).spec);
    for word in words.split_whitespace() {
        let policy = |rules| Policy { rules: list(rules), is_audit: false };
        match word.split_once(':') {
            Some(("from", rules)) => spec.inbound = policy(rules),
            Some(("to", rules)) => {
                spec.task = Arc::new(TaskSpec { egress: policy(rules), ..TaskSpec::clone(&spec.task) });
            }
            Some(("port", clients)) => {
                spec.ports.push(PortConfig { target: 80, allow: list(clients), ..PortConfig::default() });
            }
            _ => spec.routes.push(word.parse().unwrap()),
        }
    }
    spec
}

#[test]
fn each_protection_stays_unless_the_request_ends_it() {
    use Loosening::{Removed, Replaced, Widened};

    for (present, next, loosening) in [
        ("from:api", "", Some(Removed)),
        ("from:api", "from:api,db", Some(Widened)),
        ("from:api", "from:db", Some(Replaced)),
        ("from:api,db", "from:db", None),
        ("to:none", "", Some(Removed)),
        ("to:none", "to:any", Some(Widened)),
        ("port:10.1.0.0/16", "port:", Some(Removed)),
        ("port:10.1.0.0/16", "port:10.0.0.0/8", Some(Widened)),
        ("port:10.1.0.0/16", "port:10.2.0.0/16", Some(Replaced)),
        ("port:10.1.0.0/16", "", None),
        ("a:80,allow=10.1.0.0/16", "a:80", Some(Removed)),
        ("a:80,allow=10.1.0.0/16", "a:80,allow=10.0.0.0/8", Some(Widened)),
        ("a:80,allow=10.1.0.0/16", "a:80,allow=10.1.0.0/16,trust=192.0.2.1", Some(Widened)),
        ("a:80,allow=10.1.0.0/16", "a:80,allow=10.1.1.1", None),
        ("a:80,allow=10.1.0.0/16", "b:80", None),
        ("a:80,basic-auth=secret:x", "a:80", Some(Removed)),
        ("a:80,basic-auth=secret:x", "a:80,tls=passthrough", Some(Removed)),
        ("a:80,basic-auth=secret:x", "a:80,basic-auth=secret:x,tls=none", Some(Widened)),
        ("a:80,basic-auth=secret:x", "a:80,basic-auth=secret:y", Some(Replaced)),
        ("a:80,forward-auth=https://sso.test", "a:80", Some(Removed)),
        ("a:80,maintenance", "a:80", Some(Removed)),
        ("a:80,maintenance", "a:80,maintenance,maintenance-allow=10.1.1.1", Some(Widened)),
        ("a:80 a/x:80,allow=10.1.1.1", "a:80", Some(Removed)),
        ("a:80,maintenance", "a,redirect=https://b.test", None),
    ] {
        let case = format!("{present} to {next}");
        let mut found = None;
        let mut ended = spec(next);
        keep(&Tables::default(), &spec(present), &mut ended, |_, it| found.replace(it).is_none());
        assert_eq!((found, ended), (loosening, spec(next)), "{case}");

        let mut kept = spec(next);
        keep(&Tables::default(), &spec(present), &mut kept, |_, _| false);
        assert_eq!(kept, spec(if loosening.is_some() { present } else { next }), "{case}");
    }
}

#[test]
fn the_other_options_of_a_route_change_and_a_new_path_is_closed_too() {
    let mut next = spec("a:81,compress a/x:82 b:80");

    keep(&Tables::default(), &spec("a:80,allow=10.1.1.1"), &mut next, |_, _| false);

    assert_eq!(next, spec("a:81,compress,allow=10.1.1.1 a/x:82,allow=10.1.1.1 b:80"));
}

#[test]
fn a_protected_path_does_not_fall_to_another_service() {
    for (others, stays) in
        [("a:80", true), ("a:80,allow=10.1.1.1", false), ("a/x:80", false), ("b:80", false)]
    {
        let mut other = fixtures::service(2, &[]);
        Arc::make_mut(&mut other.spec).routes = spec(others).routes;
        let mut tx = Transaction::trial_on(Tables::default().into(), SystemTime::UNIX_EPOCH);
        tx.create(other);

        let kept = loosened(&tx, &spec("a/x:80,allow=10.1.1.1"), &spec(""));
        assert_eq!(!kept.is_empty(), stays, "{others}");
    }
}
