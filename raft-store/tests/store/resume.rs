//! A snapshot transfer continues after its connection broke.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::common::{Manager, bounded, create_large_node, eventually, files, objects, set_snapshots};

const NODES: usize = 20;
const LABEL_BYTES: usize = 400 << 10;

/// A connection that has carried fewer bytes carries no snapshot.
const FEW_BYTES: u64 = 256 << 10;

/// The traffic from the leader to the other manager.
struct Passed {
    bytes: AtomicU64,
    /// The connection breaks after so many bytes, and then this grows by as many.
    breaks_at: AtomicU64,
    breaks: AtomicU64,
}

impl Passed {
    fn breaks(&self, bytes: u64, of_connection: u64, every: u64) -> bool {
        let passed = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let breaks = of_connection > FEW_BYTES && passed > self.breaks_at.load(Ordering::Relaxed);
        if breaks {
            self.breaks_at.store(passed + every, Ordering::Relaxed);
            self.breaks.fetch_add(1, Ordering::Relaxed);
        }
        breaks
    }
}

/// Forwards connections of the leader to `to`.
async fn proxy(listener: TcpListener, to: String, passed: Arc<Passed>, every: u64) {
    let mut connections = JoinSet::new();
    while let Ok((from, _)) = listener.accept().await {
        let to = TcpStream::connect(&to).await.unwrap();
        connections.spawn(carry(from, to, passed.clone(), every));
    }
}

async fn carry(from: TcpStream, to: TcpStream, passed: Arc<Passed>, every: u64) {
    let ((mut leader, mut answers), (mut back, mut member)) = (from.into_split(), to.into_split());
    let there = async {
        let (mut buffer, mut carried) = (vec![0; 64 << 10], 0);
        while let Ok(read @ 1..) = leader.read(&mut buffer).await {
            if member.write_all(&buffer[..read]).await.is_err() {
                return;
            }
            carried += read as u64;
            if passed.breaks(read as u64, carried, every) {
                return;
            }
        }
    };
    let here = async { drop(tokio::io::copy(&mut back, &mut answers).await) };
    tokio::select! {
        () = there => {}
        () = here => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_transfer_resumes_after_a_broken_connection() {
    let dir = tempfile::tempdir().unwrap();
    let first = Manager::start(dir.path(), "a").await;
    first.store.bootstrap(vec![objects::cluster().into()]).await.unwrap();
    for number in 0..NODES {
        create_large_node(&first.store, &format!("node{number}"), LABEL_BYTES).await;
    }
    // There is one snapshot with everything and no log behind it, and no other one is taken during the transfer.
    set_snapshots(&first.store, 1, 0, 0).await;
    // The newest file may still be an earlier snapshot, and another one may replace it until the second setting applies.
    let size = || {
        let bytes = std::fs::metadata(files(dir.path(), "a", "snapshot-0").pop()?).ok()?.len();
        (bytes > (NODES * LABEL_BYTES) as u64).then_some(bytes)
    };
    eventually("a snapshot", size).await;
    set_snapshots(&first.store, 1_000_000, 0, 0).await;
    let all = eventually("its size", size).await;

    let late = Manager::start(dir.path(), "b").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let every = all * 3 / 10;
    let (bytes, breaks_at) = (AtomicU64::new(0), AtomicU64::new(every));
    let passed = Arc::new(Passed { bytes, breaks_at, breaks: AtomicU64::new(0) });
    let mut between = JoinSet::new();
    between.spawn(proxy(listener, late.addr.clone(), passed.clone(), every));
    let membership = first.store.membership();
    bounded("it joins", membership.add("b".into(), addr)).await.unwrap();
    eventually("all nodes", || (late.store.view().nodes().len() == NODES).then_some(())).await;

    let (bytes, breaks) = (passed.bytes.load(Ordering::Relaxed), passed.breaks.load(Ordering::Relaxed));
    println!("{bytes} bytes for a snapshot of {all}, over {} connections", breaks + 1);
    // If each transfer started from the beginning, it would never end. The bytes that a break loses depend on how far
    // the receiver lags, so their sum proves nothing more.
    assert!(breaks >= 3, "{bytes} bytes for a snapshot of {all}, {breaks} breaks");
    eventually("nothing unfinished", || {
        files(dir.path(), "b", "snapshot-").iter().all(|path| path.extension().is_none()).then_some(())
    })
    .await;
    late.stop().await;
}
