//! Connects the generated clients and servers to tonic, so that their code is compiled once (ADR 0017).
//!
//! tonic is generic over the message. Used directly, it is compiled again for each method, in each crate that calls or serves
//! it. Here, a unary call passes through tonic as [`Bytes`]. `build.rs` inserts the calls to this module.

use std::marker::PhantomData;

use futures_util::future::BoxFuture;
use prost::bytes::{Buf, BufMut, Bytes};
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

use crate::Payload;

/// Buffers grow as needed. tonic would start with 8 KiB, for each heartbeat and each idle stream.
const INITIAL_BUFFER_BYTES: usize = 256;
/// tonic's default for the size at which a stream sends the messages that it has collected.
const YIELD_BYTES: usize = 32 << 10;

/// A malformed message has the code `Internal`, as gRPC specifies.
fn decode<T: Payload>(bytes: Bytes) -> Result<T, Status> {
    T::from_bytes(bytes).map_err(|error| Status::internal(error.to_string()))
}

pub fn encode_request(request: Request<impl Payload>) -> Request<Bytes> {
    request.map(Payload::into_bytes)
}

pub fn decode_response<T: Payload>(response: Result<Response<Bytes>, Status>) -> Result<Response<T>, Status> {
    let (metadata, bytes, extensions) = response?.into_parts();
    Ok(Response::from_parts(metadata, decode(bytes)?, extensions))
}

type EncodedResponse = BoxFuture<'static, Result<Response<Bytes>, Status>>;

/// A server's unary method, which takes and returns encoded messages.
pub struct Method(Box<dyn FnMut(Request<Bytes>) -> Result<EncodedResponse, Status> + Send>);

impl Method {
    pub fn new<T: Payload>(
        mut method: impl UnaryService<T, Response: Payload, Future: Send> + Send + 'static,
    ) -> Self {
        Self(Box::new(move |request| {
            let (metadata, extensions, bytes) = request.into_parts();
            let response = method.call(Request::from_parts(metadata, extensions, decode(bytes)?));
            Ok(Box::pin(async { Ok(response.await?.map(Payload::into_bytes)) }))
        }))
    }
}

impl UnaryService<Bytes> for Method {
    type Response = Bytes;
    type Future = EncodedResponse;

    fn call(&mut self, request: Request<Bytes>) -> EncodedResponse {
        self.0(request).unwrap_or_else(|status| Box::pin(async { Err(status) }))
    }
}

/// Encodes messages of type `E`, and decodes messages of type `D`.
pub struct Codec<E, D>(PhantomData<fn(E) -> D>);

impl<E, D> Default for Codec<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E: Payload, D: Payload> tonic::codec::Codec for Codec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<E: Payload, D> Encoder for Codec<E, D> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, message: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message.into_bytes());
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(INITIAL_BUFFER_BYTES, YIELD_BYTES)
    }
}

impl<E, D: Payload> Decoder for Codec<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        decode(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(INITIAL_BUFFER_BYTES, YIELD_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::InfoRequest;

    #[test]
    fn a_message_is_read_back_and_a_truncated_one_is_an_internal_error() {
        let bytes = InfoRequest::QUICK.into_bytes();
        assert_eq!(decode::<InfoRequest>(bytes.clone()).unwrap(), InfoRequest::QUICK);
        assert_eq!(decode::<InfoRequest>(bytes.slice(..1)).unwrap_err().code(), tonic::Code::Internal);
    }
}
