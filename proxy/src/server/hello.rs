//! Reads the ClientHello of TLS, so that its name can decide who finishes the handshake.

use std::io::{self, ErrorKind};

use rustls::server::{Accepted, Acceptor, ClientHello};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::{Accept, StartHandshake, TlsAcceptor};

/// A hello with post-quantum keys fits.
const USUAL_BYTES: usize = 2048;

pub struct Hello {
    pub accepted: Accepted,
    /// All that the client has sent so far. rustls refuses more than 64 KiB.
    pub bytes: Vec<u8>,
}

impl Hello {
    pub async fn read(stream: &mut TcpStream) -> io::Result<Box<Self>> {
        let mut acceptor = Acceptor::default();
        let mut bytes = Vec::with_capacity(USUAL_BYTES);

        let (error, mut alert) = loop {
            let known = bytes.len();
            if stream.read_buf(&mut bytes).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }

            let mut new = &bytes[known..];
            while !new.is_empty() && acceptor.read_tls(&mut new)? > 0 {}

            match acceptor.accept() {
                Ok(Some(accepted)) => return Ok(Box::new(Self { accepted, bytes })),
                Ok(None) => {}
                Err(refusal) => break refusal,
            }
        };

        let mut answer = Vec::new();
        alert.write_all(&mut answer)?;
        let _ = stream.write_all(&answer).await;
        Err(io::Error::new(ErrorKind::InvalidData, error))
    }

    /// Finishes the handshake in the proxy.
    pub fn answer(self, stream: TcpStream, acceptor: &TlsAcceptor) -> Accept<TcpStream> {
        StartHandshake::from_parts(self.accepted, stream).into_stream(acceptor.config().clone())
    }
}

/// The name in lowercase. It is empty if the client sends none, and then matches only the catch-all.
pub fn server_name<'a>(hello: &'a ClientHello<'_>) -> &'a str {
    hello.server_name().unwrap_or_default().trim_end_matches('.')
}
