//! Writes to a database without pause, from a machine outside the swarm, and remembers each row that was committed.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use e2e::{Background, Host, Output, TIMEOUT, quoted, wait};

/// The ids are random: a database that had lost rows would use serial numbers again, and so hide the loss.
const INSERT_FOREVER: &str = r"INSERT INTO ledger VALUES (gen_random_uuid()) RETURNING id \watch 0.02";

/// The length of an id as text.
const ID_LENGTH: usize = 36;

/// These make `psql` notice within seconds that its server is gone.
const CONNECTION: &str =
    "user=postgres connect_timeout=3 tcp_user_timeout=3000 keepalives_idle=1 keepalives_interval=1";

pub struct Ledger<'a> {
    database: Database<'a>,
    /// The file to which the writer appends an id once the server has confirmed its commit.
    receipts: PathBuf,
    /// When the server that was last checked had started.
    server_start: String,
    _writer: Background,
}

struct Database<'a> {
    client: &'a Host,
    psql: String,
}

impl Database<'_> {
    fn query(&self, sql: &str) -> Output {
        self.client.sh(&format!("{} -c {}", self.psql, quoted(sql)))
    }

    /// Waits for a server that has not started at the time `earlier`, and returns when it has started.
    #[track_caller]
    fn wait_new_server(&self, what: &str, earlier: &str) -> String {
        wait(what, 3 * TIMEOUT, || {
            let started = self.query("SELECT pg_postmaster_start_time()");
            if started.succeeded() && started.stdout != earlier { Ok(started.stdout) } else { Err(started) }
        })
    }
}

impl<'a> Ledger<'a> {
    /// Creates the table in the database at this port of `server`, and starts to write.
    pub fn open(client: &'a Host, server: &Host, port: u16) -> Self {
        let psql = format!("psql -qAt 'host={} port={port} {CONNECTION}'", server.addr());
        let database = Database { client, psql };
        let server_start = database.wait_new_server("the database to start", "");
        database.query("CREATE TABLE ledger (id uuid PRIMARY KEY)").ok();

        let script = client.folder().join(format!("insert-{port}.sql"));
        let receipts = client.folder().join(format!("receipts-{port}"));
        fs::write(&script, INSERT_FOREVER).unwrap();
        fs::write(&receipts, "").unwrap();
        let reconnect = format!(
            "while :; do {} -f {} >>{}; sleep 0.2; done",
            database.psql,
            script.display(),
            receipts.display()
        );
        let writer = client.start_program("sh", &["-c", &reconnect]);

        let ledger = Self { database, receipts, server_start, _writer: writer };
        ledger.wait_more_commits("the start");
        ledger
    }

    /// Asserts that `event` has replaced the server, and that the new server has every committed row and accepts more.
    #[track_caller]
    pub fn assert_survives(&mut self, event: &str) {
        self.server_start =
            self.database.wait_new_server(&format!("a new server after {event}"), &self.server_start);

        let committed = self.committed();
        let stored = self.database.query("TABLE ledger");
        assert!(stored.succeeded(), "after {event}: {stored}");
        let lost = committed.difference(&ids(&stored.stdout)).count();
        assert!(lost == 0, "{event} has lost {lost} of {} committed rows", committed.len());
        println!("after {event}, all {} committed rows are there", committed.len());

        self.wait_more_commits(event);
    }

    #[track_caller]
    fn wait_more_commits(&self, event: &str) {
        let before = self.committed().len();
        wait(&format!("more commits after {event}"), TIMEOUT, || {
            let added = self.committed().len() - before;
            if added >= 10 { Ok(()) } else { Err(format!("{added} were added")) }
        });
    }

    fn committed(&self) -> BTreeSet<String> {
        ids(&fs::read_to_string(&self.receipts).unwrap())
    }
}

/// The last line of the receipts may be incomplete.
fn ids(text: &str) -> BTreeSet<String> {
    text.lines().filter(|line| line.len() == ID_LENGTH).map(str::to_owned).collect()
}
