//! Encodes and decodes messages by plain functions of this crate.
//!
//! prost's own functions are generic over the buffer, so each crate that calls them compiles the code of the message, and of
//! all messages in it, again (ADR 0017).

use prost::DecodeError;
use prost::bytes::Bytes;

/// A message that is sent or stored as a whole.
pub trait Payload: Sized + Send + 'static {
    fn into_bytes(self) -> Bytes;

    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError>;
}

impl Payload for Bytes {
    fn into_bytes(self) -> Bytes {
        self
    }

    fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(bytes)
    }
}

/// Implements [`Payload`] for one message. A blanket implementation would be compiled by its callers.
macro_rules! payload {
    ($message:ty) => {
        impl $crate::Payload for $message {
            fn into_bytes(self) -> prost::bytes::Bytes {
                prost::Message::encode_to_vec(&self).into()
            }

            fn from_bytes(bytes: prost::bytes::Bytes) -> Result<Self, prost::DecodeError> {
                prost::Message::decode(bytes)
            }
        }
    };
}
pub(crate) use payload;

// Stored and embedded messages are listed here. `build.rs` implements the trait for requests and responses.
payload!(crate::account::AuditEntry);
payload!(crate::lease::SavedLease);
payload!(crate::network::Endpoint);
payload!(crate::network::EndpointBatch);
payload!(crate::store::Proposal);
payload!(crate::store::SnapshotRecord);
payload!(crate::wire::Task);
payload!(crate::wire::TaskStatus);
