//! GELF 1.1, with Docker's fields.

use super::message::NANOS;
use crate::record::ContainerRecord;
use flate2::Compression;
use flate2::read::{GzEncoder, ZlibEncoder};
use model::validate::GelfEncoding;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Read};

/// Docker's longest datagram in bytes, which fits into one Ethernet frame.
const MAX_DATAGRAM: usize = 1420;
/// A chunk begins with these bytes, an ID of 8 bytes, its number and the number of chunks.
const CHUNK_MAGIC: [u8; 2] = [0x1e, 0x0f];
const CHUNK_HEADER: usize = 12;
/// The protocol's limit.
const MAX_CHUNKS: u8 = 128;

/// The fields that all messages of a container share.
pub(super) fn fields(
    record: &ContainerRecord,
    host: &str,
    tag: &str,
    chosen: &BTreeMap<String, String>,
) -> Value {
    let mut fields = json!({
        "version": "1.1",
        "host": host,
        "_container_id": record.id,
        "_container_name": record.config.name,
        "_image_id": record.image_id,
        "_image_name": record.config.image,
        "_command": record.process.args().join(" "),
        "_tag": tag,
        "_created": notation::time::format_nanos(record.created_at.cast_signed()),
    });
    for (name, value) in chosen {
        fields[format!("_{}", name.strip_prefix('_').unwrap_or(name))] = json!(value);
    }
    fields
}

/// Encodes a line as the packets to send. Fails if it is too long for UDP.
pub(super) fn packets(
    mut fields: Value,
    (level, time, text): (u8, i64, &[u8]),
    encoding: GelfEncoding,
) -> io::Result<Vec<Vec<u8>>> {
    fields["short_message"] = json!(String::from_utf8_lossy(text));
    fields["timestamp"] = json!((time / (NANOS / 1000)) as f64 / 1000.0);
    fields["level"] = json!(level);
    let (plain, mut bytes) = (serde_json::to_vec(&fields)?, Vec::new());
    let mut plain = plain.as_slice();
    match encoding {
        GelfEncoding::Stream => return Ok(vec![[plain, b"\0"].concat()]),
        GelfEncoding::Plain => plain.read_to_end(&mut bytes),
        GelfEncoding::Gzip(level) => {
            GzEncoder::new(plain, Compression::new(level)).read_to_end(&mut bytes)
        }
        GelfEncoding::Zlib(level) => {
            ZlibEncoder::new(plain, Compression::new(level)).read_to_end(&mut bytes)
        }
    }?;
    if bytes.len() <= MAX_DATAGRAM {
        return Ok(vec![bytes]);
    }
    let (chunks, id) = (bytes.chunks(MAX_DATAGRAM - CHUNK_HEADER), backoff::random());
    let Ok(count @ ..=MAX_CHUNKS) = u8::try_from(chunks.len()) else {
        return Err(io::Error::other(
            "it is too long for UDP with its tag, labels and variables",
        ));
    };
    let packet = |(number, chunk): (u8, &[u8])| {
        [&CHUNK_MAGIC[..], &id.to_be_bytes(), &[number, count], chunk].concat()
    };
    Ok((0..count).zip(chunks).map(packet).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(text: &str, encoding: GelfEncoding) -> io::Result<Vec<Vec<u8>>> {
        let time = 1_800_000_000_123_999_999;
        packets(json!({}), (3, time, text.as_bytes()), encoding)
    }

    #[test]
    fn only_the_end_of_a_message_is_a_null_byte() {
        let bytes = encoded("a\0b", GelfEncoding::Stream).unwrap().concat();
        let message: Value = serde_json::from_slice(bytes.strip_suffix(b"\0").unwrap()).unwrap();
        let expected = json!({"short_message": "a\0b", "timestamp": 1_800_000_000.123, "level": 3});
        assert_eq!(message, expected);
    }

    #[test]
    fn datagrams_and_their_number_are_limited() {
        let overhead = encoded("", GelfEncoding::Plain).unwrap()[0].len();
        let sizes = |length: usize| {
            let packets = encoded(&"x".repeat(length - overhead), GelfEncoding::Plain).ok()?;
            Some(packets.iter().map(Vec::len).collect::<Vec<_>>())
        };
        assert_eq!(sizes(1420), Some(vec![1420]));
        assert_eq!(sizes(1421), Some(vec![1420, 25]));
        assert_eq!(sizes(128 * 1408), Some(vec![1420; 128]));
        assert_eq!(sizes(128 * 1408 + 1), None);
        let start = |encoding| encoded("a", encoding).unwrap()[0][0];
        assert_eq!(start(GelfEncoding::Gzip(1)), 0x1f);
        assert_eq!(start(GelfEncoding::Zlib(9)), 0x78);
    }
}
