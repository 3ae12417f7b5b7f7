//! The side copies at the other end of a stream.

use std::io::ErrorKind;

use crate::error::{Error, Result};
use crate::frame::{Frames, Stream};
use crate::protocol::{
    Change, Data, Destination, Generation, Reply, Request, Revision, Scanned, Sink, State, VERSION,
};
use crate::tree::blocks::Key;

const MAX_MESSAGE_CHARS: usize = 1000;
const UNEXPECTED: Error = Error::Protocol("the reply does not fit the request");

pub struct Remote(Frames<Box<dyn Stream + Send>>);

impl Remote {
    pub fn new(stream: Box<dyn Stream + Send>) -> Self {
        Self(Frames::stream(stream))
    }

    fn send(&mut self, request: &Request, data: &[u8]) -> Result<()> {
        self.0.write(request, data).map(drop).map_err(|error| self.explain(error))
    }

    fn ask(&mut self, request: &Request) -> Result<Reply> {
        self.send(request, &[])?;
        self.0.flush().map_err(|error| self.explain(error))?;
        self.reply()
    }

    fn call(&mut self, request: &Request) -> Result<()> {
        match self.ask(request)? {
            Reply::Done => Ok(()),
            _ => Err(UNEXPECTED),
        }
    }

    fn reply(&mut self) -> Result<Reply> {
        match self.0.read()? {
            Reply::Failed { message, no_space } => {
                let printable = message.chars().filter(|character| !character.is_control());
                Err(Error::Peer { message: printable.take(MAX_MESSAGE_CHARS).collect(), no_space })
            }
            reply => Ok(reply),
        }
    }

    /// Looks for the reason why the receiver has closed the stream.
    fn explain(&mut self, error: Error) -> Error {
        if let Error::Stream(cause) = &error
            && matches!(cause.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
            && let Err(reason @ Error::Peer { .. }) = self.reply()
        {
            return reason;
        }
        error
    }
}

impl Sink for Remote {
    fn apply(&mut self, change: Change, data: Data<'_>) -> Result<()> {
        self.send(&Request::Change(change), data.bytes)
    }
}

impl Destination for Remote {
    fn hello(&mut self, copies: usize) -> Result<Vec<Option<State>>> {
        match self.ask(&Request::Hello { version: VERSION, copies })? {
            Reply::States(states) if states.len() == copies => Ok(states),
            _ => Err(UNEXPECTED),
        }
    }

    fn scan(
        &mut self,
        copy: usize,
        key: &Key,
        each: &mut dyn FnMut(Scanned) -> Result<()>,
    ) -> Result<Revision> {
        let mut reply = self.ask(&Request::Scan { copy, key: key.clone().into() })?;
        loop {
            match reply {
                Reply::Scanned(part) => each(part)?,
                Reply::ScanEnded(revision) => return Ok(revision),
                _ => return Err(UNEXPECTED),
            }
            reply = self.reply()?;
        }
    }

    fn check_space(&mut self, growth: Vec<u64>) -> Result<()> {
        self.call(&Request::CheckSpace { growth })
    }

    fn begin(&mut self, copy: usize) -> Result<()> {
        self.send(&Request::Begin { copy }, &[])
    }

    fn end(&mut self, revision: Revision) -> Result<()> {
        self.call(&Request::End(revision))
    }

    fn commit(&mut self, generation: &Generation) -> Result<()> {
        self.call(&Request::Commit(generation.clone()))
    }

    fn close(&mut self) -> Result<()> {
        self.call(&Request::Close)
    }
}
