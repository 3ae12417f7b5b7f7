//! The downtime of PostgreSQL while it changes nodes: the longest gap between two commits of a client.

use e2e::{Background, Host, Output, quoted, wait, wait_precisely};

use crate::site::{LONG, RSYNC_COPY, Site};

const PGDATA: &str = "/var/lib/postgresql/data";
const ROWS_PER_MIB: usize = 1024;

/// Returns the seconds for a move, and for a stop, rsync and a start.
pub fn downtime(site: &Site, mib: usize) -> [f64; 2] {
    let image = format!("{}:1", site.lab.postgres_image());
    site.create_service(PGDATA, &format!("--network host {image}"));
    load(site.source(), mib * ROWS_PER_MIB);

    let create = format!("docker create --name by-hand --network host -v {RSYNC_COPY}:{PGDATA} {image}");
    site.target().sh(&format!("mkdir {RSYNC_COPY}; {create}")).ok();
    site.target().throttle("1gbit");
    let _writer = start_writer(site, mib * ROWS_PER_MIB);

    let by_hand = longest_gap(site, || {
        site.sh("swarmctl service scale --detach app=0");
        let pid_file = site.data().join("postmaster.pid");
        wait_precisely("the stop", LONG, || if pid_file.exists() { Err("it still runs") } else { Ok(()) });
        site.rsync("");
        site.target().sh("docker start by-hand").ok();
    });

    site.target().sh(&format!("docker rm --force by-hand; rm -r {RSYNC_COPY}")).ok();
    site.start_on_source("swarmctl service scale --detach app=1");
    [longest_gap(site, || site.move_volume()), by_hand]
}

fn query(server: &Host, sql: &str) -> Output {
    server.sh_within(LONG, &format!("psql -qAt -h {} -U postgres -c {}", server.addr(), quoted(sql)))
}

fn load(server: &Host, rows: usize) {
    for sql in [
        // Otherwise the load would leave a gigabyte of logs.
        "ALTER SYSTEM SET max_wal_size = '128MB'",
        "SELECT pg_reload_conf()",
        "CREATE TABLE commits (at timestamptz)",
        "CREATE TABLE items (id int PRIMARY KEY, version int, body text)",
        &format!(
            "INSERT INTO items SELECT id, 0, repeat(md5(id::text), 30) FROM generate_series(1, {rows}) id"
        ),
        "VACUUM ANALYZE",
        "CHECKPOINT",
    ] {
        query(server, sql).ok();
    }
}

/// Updates 50 random rows a second, on whichever node answers. So each file of the table keeps changing.
fn start_writer(site: &Site, rows: usize) -> Background {
    let update =
        format!("UPDATE items SET version = version + 1 WHERE id = (SELECT (random() * {rows})::int)");
    let sql = format!(r"WITH updated AS ({update}) INSERT INTO commits VALUES (now()) \watch 0.02");
    let psql = format!("psql -q -h {},{} -U postgres", site.source().addr(), site.target().addr());

    let script = format!("while :; do printf '%s\\n' {} | {psql}; sleep 0.05; done", quoted(&sql));
    site.source().start_program("sh", &["-c", &script])
}

fn longest_gap(site: &Site, change_nodes: impl FnOnce()) -> f64 {
    site.settle();
    query(site.source(), "DELETE FROM commits").ok();
    wait_for_commit(site.source());

    change_nodes();
    wait_for_commit(site.target());

    let gaps = "SELECT at - lag(at) OVER (ORDER BY at) AS gap FROM commits";
    let longest = query(site.target(), &format!("SELECT extract(epoch FROM max(gap)) FROM ({gaps}) gaps"));
    longest.ok().trim().parse().expect("both nodes have committed")
}

fn wait_for_commit(server: &Host) {
    wait("a commit", LONG, || {
        let answer = query(server, "SELECT max(at) > pg_postmaster_start_time() FROM commits");
        if answer.stdout.trim() == "t" { Ok(()) } else { Err(answer) }
    });
}
