//! Connects the generated clients and servers to tonic, so that their code is compiled once (ADR 0017).
//!
//! prost and tonic are generic over the message. Used directly, they are compiled again for each method, in each crate that
//! calls or serves it. Here, a message is encoded by a plain function of this crate, and a unary call passes through tonic
//! as [`Bytes`]. `build.rs` inserts the calls to this module.

use std::marker::PhantomData;

use futures_util::future::BoxFuture;
use prost::bytes::{Buf, BufMut, Bytes};
use tonic::codec::{DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

/// The message of a request or a response.
pub trait Payload: Sized + Send + 'static {
    fn into_bytes(self) -> Bytes;

    /// A malformed message has the code `Internal`, as gRPC specifies.
    fn from_bytes(bytes: Bytes) -> Result<Self, Status>;
}

impl Payload for Bytes {
    fn into_bytes(self) -> Bytes {
        self
    }

    fn from_bytes(bytes: Bytes) -> Result<Self, Status> {
        Ok(bytes)
    }
}

/// Implements [`Payload`] for one message. A blanket implementation would be compiled by its callers.
macro_rules! payload {
    ($message:ty) => {
        impl $crate::grpc::Payload for $message {
            fn into_bytes(self) -> prost::bytes::Bytes {
                prost::Message::encode_to_vec(&self).into()
            }

            fn from_bytes(bytes: prost::bytes::Bytes) -> Result<Self, tonic::Status> {
                prost::Message::decode(bytes).map_err($crate::grpc::malformed)
            }
        }
    };
}
pub(crate) use payload;

pub fn malformed(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

pub fn encode_request(request: Request<impl Payload>) -> Request<Bytes> {
    request.map(Payload::into_bytes)
}

pub fn decode_response<T: Payload>(response: Result<Response<Bytes>, Status>) -> Result<Response<T>, Status> {
    let (metadata, bytes, extensions) = response?.into_parts();
    Ok(Response::from_parts(metadata, T::from_bytes(bytes)?, extensions))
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
            let response = method.call(Request::from_parts(metadata, extensions, T::from_bytes(bytes)?));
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
}

impl<E, D: Payload> Decoder for Codec<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        D::from_bytes(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::InfoRequest;

    #[test]
    fn a_message_is_read_back_and_a_truncated_one_is_an_internal_error() {
        let bytes = InfoRequest::QUICK.into_bytes();
        assert_eq!(InfoRequest::from_bytes(bytes.clone()).unwrap(), InfoRequest::QUICK);
        assert_eq!(InfoRequest::from_bytes(bytes.slice(..1)).unwrap_err().code(), tonic::Code::Internal);
    }
}
