//! PostgreSQL loses a table while it commits, and a rewind brings the table back.
//!
//! Its tables and its log lie in two volumes, which must return to the same instant.

use std::time::Instant;

use e2e::{Host, Lab, Output, quoted, wait};

use super::super::standbys::wait_for_refresh;
use super::setting;
use super::witness::PATIENCE;

const SCHEMA: &str = "
    CREATE TABLE accounts (id int PRIMARY KEY, balance int, moves int);
    CREATE TABLE ledger (id serial PRIMARY KEY);
    INSERT INTO accounts SELECT id, 0, 0 FROM generate_series(1, 10000) id";

/// Moves one coin, and enters that in the ledger.
const TRANSFER: &str = "
    WITH chosen AS (SELECT 1 + floor(random() * 9999)::int AS first),
    moved AS (
        UPDATE accounts SET balance = balance + 2 * (id - first) - 1, moves = moves + 1
        FROM chosen WHERE id IN (first, first + 1) RETURNING id
    )
    INSERT INTO ledger SELECT FROM moved";

/// The last condition reads the table through its index.
const IS_CONSISTENT: &str = "
    SET enable_seqscan = off;
    SELECT sum(balance) = 0 AND sum(moves) = (SELECT count(*) FROM ledger) AND count(*) = 10000
    FROM accounts WHERE id > 0";

#[test]
fn a_rewind_brings_a_dropped_table_back() {
    drop_and_rewind("rewinds");
}

#[test]
#[ignore = "run by `make durability`"]
fn many_rewinds() {
    drop_and_rewind("many rewinds");
}

fn drop_and_rewind(name: &str) {
    let lab = Lab::swarm(name, 1, 1);
    let manager = lab.host(1);
    let servers = format!("{},{}", manager.addr(), lab.host(2).addr());
    let database = Database { manager, psql: format!("psql -qAt -h {servers} -U postgres") };
    database.start(&format!("{}:1", lab.postgres_image()));

    let writes = quoted(&format!(r"{} \watch 0.01", TRANSFER.replace('\n', " ")));
    let script = format!("while :; do printf '%s\\n' {writes} | {}; sleep 0.1; done", database.psql);
    let _writer = manager.start_program("sh", &["-c", &script]);

    let rounds = setting("ROUNDS");
    for number in 1..=rounds {
        let began = Instant::now();
        let rows = database.round();
        println!("rewind {number} of {rounds} in {:.1?}: {rows} rows", began.elapsed());
    }
}

struct Database<'a> {
    manager: &'a Host,
    psql: String,
}

impl Database<'_> {
    fn start(&self, image: &str) {
        let mounts = "--mount src=db,dst=/var/lib/postgresql/data --mount src=wal,dst=/wal";
        let log = "--env POSTGRES_INITDB_WALDIR=/wal/log";
        self.run(&format!("service create --detach --name db --network host {mounts} {log} {image}"));
        self.insist(SCHEMA);
        self.query("SELECT pg_stat_file('/wal/log')").ok();
        self.run("volume update --standby 1 --every 1s db");
    }

    /// Returns the number of rows in the ledger afterwards.
    fn round(&self) -> u64 {
        let committed = self.wait_for_commits();
        wait_for_refresh(self.manager);
        let time = self.manager.sh("date --utc +%FT%T.%NZ").ok();

        self.query("DROP TABLE accounts; CHECKPOINT").ok();
        wait_for_refresh(self.manager);
        self.run(&format!("volume revert --force --to {} db", time.trim()));

        assert_eq!(self.insist(IS_CONSISTENT), "t");
        let rows = self.rows();
        assert!(rows >= committed, "{rows} rows are left of {committed}");
        self.remove_old_data();
        rows
    }

    fn wait_for_commits(&self) -> u64 {
        let before = self.rows();
        wait("commits", PATIENCE, || {
            Some(self.rows()).filter(|rows| *rows > before + 20).ok_or("there are too few")
        })
    }

    fn remove_old_data(&self) {
        wait("the old copies to be removed", PATIENCE, || {
            let copies = self.run("volume copy ls --format '{{.Purpose}} {{.ID}}' db");
            let mut copies = copies.lines().filter_map(|line| line.split_once(' '));
            match copies.find(|(purpose, _)| *purpose != "standby") {
                Some((_, id)) => Err(self.manager.sh(&format!("swarmctl volume copy rm db {id}"))),
                None => Ok(()),
            }
        });
    }

    fn rows(&self) -> u64 {
        self.insist("SELECT count(*) FROM ledger").parse().unwrap()
    }

    /// Waits for the server, which may be starting.
    #[track_caller]
    fn insist(&self, sql: &str) -> String {
        wait("the server", PATIENCE, || {
            Some(self.query("SELECT")).filter(Output::succeeded).ok_or("it is down")
        });
        self.query(sql).ok().trim().to_owned()
    }

    fn query(&self, sql: &str) -> Output {
        self.manager.sh_within(PATIENCE, &format!("{} -c {}", self.psql, quoted(sql)))
    }

    #[track_caller]
    fn run(&self, arguments: &str) -> String {
        self.manager.sh_within(PATIENCE, &format!("swarmctl {arguments}")).ok()
    }
}
