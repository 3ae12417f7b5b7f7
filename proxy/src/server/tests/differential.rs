//! Sends generated requests and responses directly, through nginx and through the proxy, and compares what arrives.
//!
//! Whatever the proxy changes must be in the list of `allowed` differences, and each entry must occur. The manual's page
//! is written from that list, with what nginx has done.

mod allowed;
mod compare;
mod generate;
mod message;
mod parties;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use expect_test::expect_file;
use proto::route::Routing;

use self::allowed::ALLOWED;
use self::compare::{Finding, compare};
use self::parties::{Door, Nginx, Task};
use super::scripted::LOOPBACK;
use super::setup::Setup;

const SEEDS: u64 = 300;

const PAGE: &str = "# What a route changes\n\n\
    A [route](../guides/routes.md) without options passes requests and responses on byte for byte, except for these\n\
    differences. A test sends generated messages through a route and through nginx, and allows no others.\n\n\
    <!-- Generated from proxy/src/server/tests/differential/allowed.rs by `make golden`. -->\n\n\
    | Difference | Reason | nginx, at least in part |\n|---|---|---|\n";

#[tokio::test]
async fn the_reference_has_all_that_the_proxy_changes() {
    let task = Task::start().await;
    let nginx = Nginx::start(task.address).await;
    let setup = Setup::new("").await;
    let routes = vec![format!("web:{},tls=none", task.address.port())];
    setup.update(Routing { service_name: "web".into(), routes, ..Routing::default() }, LOOPBACK);

    let mut ours = Tally::default();
    let mut theirs = Tally::default();
    for seed in 0..SEEDS {
        for is_http2 in [false, true] {
            let sent = generate::exchange(seed, is_http2);
            if !is_http2 && !sent.is_ambiguous {
                assert_eq!(
                    compare(&sent, &task.exchange(Door::Tcp(task.address), &sent).await),
                    [],
                    "seed {seed}"
                );
            }

            let arrived = task.exchange(Door::Tcp(setup.address), &sent).await;
            assert!(!sent.is_ambiguous || arrived.request.is_none(), "a task has got {:?}", sent.request);
            ours.add(seed, &sent, compare(&sent, &arrived));

            let arrived = task.exchange(nginx.door(is_http2), &sent).await;
            theirs.add(seed, &sent, compare(&sent, &arrived));
        }
    }
    assert!(ours.unlisted.is_empty(), "{}", ours.unlisted[..ours.unlisted.len().min(40)].join("\n"));

    let mut page = PAGE.to_owned();
    for (index, entry) in ALLOWED.iter().enumerate() {
        assert!(ours.listed.contains(&index), "this has not occurred: {}", entry.what);
        let nginx = if theirs.listed.contains(&index) { "yes" } else { "no" };
        writeln!(page, "| {} | {} | {nginx} |", entry.what, entry.why).unwrap();
    }
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/route-differences.md")]
        .assert_eq(&page);
}

/// The differences that one proxy has made.
#[derive(Default)]
struct Tally {
    /// Positions in [`ALLOWED`].
    listed: BTreeSet<usize>,
    unlisted: Vec<String>,
}

impl Tally {
    fn add(&mut self, seed: u64, sent: &generate::Exchange, findings: Vec<Finding>) {
        for finding in findings {
            match ALLOWED.iter().position(|entry| (entry.covers)(&finding, sent)) {
                Some(index) => _ = self.listed.insert(index),
                None => self.unlisted.push(format!("seed {seed}, HTTP/2 {}: {finding:?}", sent.is_http2)),
            }
        }
    }
}
