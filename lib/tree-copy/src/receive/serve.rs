//! Answers the requests of a sender at the other end of a stream.

use std::error::Error as _;
use std::io::{Read, Write};

use super::group::{Group, Mode};
use super::side_copy::SideCopy;
use crate::error::{Error, Result};
use crate::frame::{Frames, Stream};
use crate::progress::{Meter, Observer};
use crate::protocol::{Destination, Generation, Reply, Request, Sink, VERSION};

/// Serves one session, and returns the generation that it has committed, if any.
///
/// Close the stream afterwards, since the sender may still be writing.
pub fn receive(
    mut stream: impl Read + Write,
    copies: Vec<SideCopy>,
    mode: Mode,
    observer: &dyn Observer,
) -> Result<Option<Generation>> {
    let mut frames = Frames::stream(&mut stream as &mut dyn Stream);
    let result = Group::new(copies, mode).and_then(|group| serve(&mut frames, group, Meter::new(observer)));

    // The copies are unlocked by now, so the sender may act on the last reply at once.
    let reply = match &result {
        Ok(_) => Reply::Done,
        // The sender sees a broken stream, and may try again.
        Err(Error::Stream(_) | Error::Cancelled) => return result,
        Err(error) => {
            let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            Reply::Failed { message: format!("{error}{cause}"), no_space: error.is_no_space() }
        }
    };
    // The outcome stands even if the sender never learns of it.
    let _ = frames.write(&reply, &[]).and_then(|_| frames.flush());
    result
}

fn serve(
    frames: &mut Frames<&mut dyn Stream>,
    mut group: Group,
    mut meter: Meter<'_>,
) -> Result<Option<Generation>> {
    loop {
        let (request, bytes) = frames.read_with_data()?;
        meter.progress.sent_bytes += bytes.len() as u64;
        meter.tick()?;

        let reply = match request {
            Request::Hello { version: VERSION, copies } => Some(Reply::States(group.hello(copies)?)),
            Request::Hello { .. } => return Err(Error::Protocol("the sender's version is unknown")),
            Request::Scan { copy, key } => {
                let mut forward = |part| frames.write(&Reply::Scanned(part), &[]).and_then(|_| meter.tick());
                Some(Reply::ScanEnded(group.scan(copy, &key, &mut forward)?))
            }
            Request::CheckSpace { growth } => group.check_space(growth).map(|()| Some(Reply::Done))?,
            Request::Begin { copy } => group.begin(copy).map(|()| None)?,
            Request::Change(change) => group.apply(change, bytes.into()).map(|()| None)?,
            Request::End(revision) => group.end(revision).map(|()| Some(Reply::Done))?,
            Request::Commit(generation) => return group.commit(&generation).map(|()| Some(generation)),
            Request::Close => return group.close().map(|()| None),
        };
        if let Some(reply) = reply {
            frames.write(&reply, &[])?;
            frames.flush()?;
        }
    }
}
