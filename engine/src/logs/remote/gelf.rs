//! GELF 1.1: a JSON object for each line. Over TCP it ends with a zero byte. Over UDP it is compressed, and split into
//! chunks if it exceeds a packet.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::UNIX_EPOCH;

use flate2::write::{GzEncoder, ZlibEncoder};
use nix::errno::Errno;
use proto::log_driver::Compression;
use serde_json::Value;

use super::{Connection, Format, Message, Settings};
use crate::logs::origin;

/// A datagram of this size needs no fragments on usual networks.
const DATAGRAM_BYTES: usize = 1420;
const CHUNK_MAGIC: [u8; 2] = [0x1e, 0x0f];
const CHUNK_HEADER_BYTES: usize = 12;
const MAX_CHUNKS: u8 = 128;

pub(super) struct Gelf {
    /// An object with the fields that all messages have, without its closing brace.
    common: String,
    compression: Compression,
    level: flate2::Compression,
}

impl Gelf {
    pub(super) fn new(
        Settings { origin, tag, attributes, .. }: &Settings,
        compression: Compression,
        level: u32,
    ) -> Self {
        let host = origin::hostname();
        let own = [
            ("version", "1.1"),
            ("host", &host),
            ("_container_id", &origin.id),
            ("_container_name", &origin.name),
            ("_image_id", &origin.image_id),
            ("_image_name", &origin.image),
            ("_command", &origin.command),
            ("_created", &origin.created),
            ("_tag", tag),
        ];
        let mut fields = BTreeMap::from(own.map(|(name, value)| (name.to_owned(), value)));
        fields.extend(attributes.iter().map(|(name, value)| (field_name(name), value.as_str())));
        let mut common = Value::from_iter(fields).to_string();
        common.pop();
        Self { common, compression, level: flate2::Compression::new(level) }
    }

    fn compress(&self, json: Vec<u8>) -> io::Result<Vec<u8>> {
        match self.compression {
            Compression::None => Ok(json),
            Compression::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), self.level);
                encoder.write_all(&json).and_then(|()| encoder.finish())
            }
            Compression::Zlib => {
                let mut encoder = ZlibEncoder::new(Vec::new(), self.level);
                encoder.write_all(&json).and_then(|()| encoder.finish())
            }
        }
    }
}

impl Format for Gelf {
    fn send(&mut self, message: &Message<'_>, connection: &mut Connection) -> io::Result<()> {
        // Graylog refuses an empty message.
        if message.text.is_empty() {
            return Ok(());
        }
        let time = message.time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut json = format!(
            r#"{},"timestamp":{}.{:03},"level":{},"short_message":{}}}"#,
            self.common,
            time.as_secs(),
            time.subsec_millis(),
            message.severity(),
            Value::from(String::from_utf8_lossy(message.text)),
        )
        .into_bytes();
        if connection.is_stream() {
            json.push(0);
            return connection.send(&json);
        }
        send_datagrams(&self.compress(json)?, connection)
    }
}

fn send_datagrams(bytes: &[u8], connection: &mut Connection) -> io::Result<()> {
    if bytes.len() <= DATAGRAM_BYTES {
        return connection.send(bytes);
    }
    let chunks = bytes.chunks(DATAGRAM_BYTES - CHUNK_HEADER_BYTES);
    let count =
        u8::try_from(chunks.len()).ok().filter(|count| *count <= MAX_CHUNKS).ok_or(Errno::EMSGSIZE)?;
    let id: [u8; 8] = rand::random();
    (0..count).zip(chunks).try_for_each(|(index, chunk)| {
        connection.send(&[&CHUNK_MAGIC[..], &id, &[index, count], chunk].concat())
    })
}

/// An additional field begins with an underscore, has only some characters, and is not `_id`.
fn field_name(name: &str) -> String {
    let name = name.strip_prefix('_').unwrap_or(name);
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '.' | '-'), "_");
    if name == "id" { "_id_".to_owned() } else { format!("_{name}") }
}
