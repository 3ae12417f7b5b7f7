//! Splits an encoded protobuf message into its fields, without decoding them.

use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

pub(super) struct Field<'a> {
    pub(super) number: u32,
    /// The field with its key, which is itself a valid message.
    pub(super) encoded: &'a [u8],
    /// The content, if the field is length-delimited.
    pub(super) content: Option<&'a [u8]>,
}

impl<'a> Field<'a> {
    /// Removes the first field from `message`.
    pub(super) fn take(message: &mut &'a [u8]) -> Result<Self, DecodeError> {
        let start = *message;
        let (number, wire_type) = decode_key(message)?;
        let mut value = *message;
        skip_field(wire_type, number, message, DecodeContext::default())?;
        let content = if wire_type == WireType::LengthDelimited {
            decode_varint(&mut value)?;
            Some(&value[..value.len() - message.len()])
        } else {
            None
        };
        Ok(Self { number, encoded: &start[..start.len() - message.len()], content })
    }
}
