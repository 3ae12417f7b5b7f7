//! Fixed scripts for the features that move and copy data. The stories in `data` cover what needs real containers.

mod moves;
mod recovery;
mod reverts;
mod standbys;

use std::fs;

use robustness::disks::{self, Writes};
use robustness::{Node, Swarm as _, WORKERS};

use crate::session::Session;

const H2: Node = Node(2);
const H3: Node = Node(3);
const H4: Node = Node(4);

/// The service of the stack `shop`, and also the name of its named volume.
const DB: &str = "shop_db";

/// Deploys the stack `shop` on h2, with a named and an unnamed volume. Returns what its task has written.
fn deploy_shop(session: &mut Session) -> Writes {
    session.schedule_on(&[H2]);
    session.ok(&format!("stack {}", shop_command(session, "deploy")));
    session.schedule_on(&WORKERS);
    session.write(DB)
}

fn shop_command(session: &Session, verb: &str) -> String {
    let image = session.swarm.image();
    let project =
        format!("services: {{db: {{image: '{image}', volumes: ['db:/data', /wal]}}}}\nvolumes: {{db: }}");
    format!("{verb} -c {} shop", session.file("shop.yaml", &project).display())
}

/// Gives the shop a standby on h3, and waits for its first copy.
fn add_standby(session: &mut Session, every: &str) {
    session.ok(&format!("volume update --standby 1 --standby-node h2,h3 --every {every} {DB}"));
    wait_for_standby(session, "h2,h3,fresh");
}

/// Waits for `<source>,<node>,<state>`.
#[track_caller]
fn wait_for_standby(session: &mut Session, expected: &str) {
    session.wait_output("volume standby ls --format {{.Source}},{{.Node}},{{.State}}", expected);
}

/// The id of the first copy with this purpose.
#[track_caller]
fn copy_id(session: &mut Session, volume: &str, purpose: &str) -> String {
    let rows = session.ok(&format!("volume copy ls --format {{{{.Purpose}}}},{{{{.ID}}}} {volume}"));
    let id = rows.lines().find_map(|row| row.strip_prefix(purpose)?.strip_prefix(','));
    id.unwrap_or_else(|| panic!("{volume} has no {purpose} copy")).to_owned()
}

/// The shop's task deletes all its files, and begins anew. Returns what it has then.
fn wipe(session: &mut Session) -> Writes {
    let task = session.task(DB);
    task.mounts
        .iter()
        .flat_map(|mount| disks::entries(mount))
        .for_each(|file| fs::remove_file(file).unwrap());
    session.note("# the task deletes all its files");
    session.write(DB)
}
