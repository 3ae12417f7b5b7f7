//! The forward protocol of fluentd, in its message mode: an array of tag, time, record and options in MessagePack.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::{Connection, Format, Message, Settings};

const ARRAY_OF_FOUR: u8 = 0x94;
/// The markers before a length of 32 bits.
const MAP: u8 = 0xdf;
const STRING: u8 = 0xdb;
/// The header of an `EventTime`: an extension of eight bytes with the type 0.
const EVENT_TIME: [u8; 2] = [0xd7, 0];
const MAX_ANSWER_BYTES: u64 = 256;

pub(super) struct Fluentd {
    tag: String,
    /// The fields that all records have.
    common: BTreeMap<String, String>,
    sub_second_precision: bool,
    request_ack: bool,
}

#[derive(Deserialize)]
struct Answer {
    ack: String,
}

impl Fluentd {
    pub(super) fn new(settings: &Settings, sub_second_precision: bool, request_ack: bool) -> Self {
        // Docker has a slash before the name, and the rules of collectors count on it.
        let mut common = BTreeMap::from([
            ("container_id".to_owned(), settings.origin.id.clone()),
            ("container_name".to_owned(), format!("/{}", settings.origin.name)),
        ]);
        common.extend(settings.attributes.clone());
        Self { tag: settings.tag.clone(), common, sub_second_precision, request_ack }
    }

    fn encode(&self, message: &Message<'_>, chunk: Option<&str>) -> io::Result<Vec<u8>> {
        let part = message.part.map(|part| {
            [
                ("partial_message", "true".to_owned()),
                ("partial_id", format!("{:032x}", part.id)),
                ("partial_ordinal", part.ordinal.to_string()),
                ("partial_last", part.is_last.to_string()),
            ]
        });
        let mut record =
            BTreeMap::from_iter(self.common.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        record.insert("source", message.source.name());
        record.remove("log");
        record.extend(part.iter().flatten().map(|(name, value)| (*name, value.as_str())));

        let time = message.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds = u32::try_from(time.as_secs()).unwrap_or(u32::MAX);
        let mut bytes = vec![ARRAY_OF_FOUR];
        append(&mut bytes, &self.tag)?;
        if self.sub_second_precision {
            bytes.extend(
                [&EVENT_TIME[..], &seconds.to_be_bytes(), &time.subsec_nanos().to_be_bytes()].concat(),
            );
        } else {
            append(&mut bytes, &seconds)?;
        }
        // The line keeps its bytes, whatever their encoding, which `serde` does not allow for a string.
        append_header(&mut bytes, MAP, record.len() + 1);
        record
            .iter()
            .flat_map(|(name, value)| [*name, *value])
            .try_for_each(|text| append(&mut bytes, &text))?;
        append(&mut bytes, &"log")?;
        append_header(&mut bytes, STRING, message.text.len());
        bytes.extend(message.text);
        append(&mut bytes, &BTreeMap::from_iter(chunk.map(|chunk| ("chunk", chunk))))?;
        Ok(bytes)
    }
}

impl Format for Fluentd {
    fn send(&mut self, message: &Message<'_>, connection: &mut Connection) -> io::Result<()> {
        let chunk = self.request_ack.then(|| STANDARD.encode(rand::random::<[u8; 16]>()));
        connection.send(&self.encode(message, chunk.as_deref())?)?;
        let Some(chunk) = chunk else { return Ok(()) };
        match rmp_serde::from_read(connection.take(MAX_ANSWER_BYTES)) {
            Ok(Answer { ack }) if ack == chunk => Ok(()),
            _ => Err(io::Error::other("it has not acknowledged a line")),
        }
    }
}

fn append_header(bytes: &mut Vec<u8>, marker: u8, length: usize) {
    bytes.push(marker);
    bytes.extend(u32::try_from(length).expect("lines and labels are limited").to_be_bytes());
}

fn append(bytes: &mut Vec<u8>, value: &impl Serialize) -> io::Result<()> {
    rmp_serde::encode::write(bytes, value).map_err(io::Error::other)
}
