//! Fluentd's forward protocol, with Docker's record fields. One message has many lines, so that an acknowledgement costs
//! one round trip for all of them.

use super::LogLine;
use super::link::Message;
use super::message::NANOS;
use crate::record::ContainerRecord;
use model::logs::LogStream;
use std::collections::BTreeMap;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

/// MessagePack's markers.
const FIXMAP: u8 = 0x80;
const FIXARRAY: u8 = 0x90;
const FIXSTR: u8 = 0xa0;
const BIN8: u8 = 0xc4;
const UINT32: u8 = 0xce;
const FIXEXT8: u8 = 0xd7;
const STR8: u8 = 0xd9;
const STR32: u8 = 0xdb;
const ARRAY32: u8 = 0xdd;
const MAP32: u8 = 0xdf;
/// The extension type of a time with nanoseconds.
const EVENT_TIME: u8 = 0;
/// The fewest bytes of a part that a long line continues after: 16 KiB, less a split character. A shorter part without
/// a newline is the end of a run's output.
const MIN_PART: usize = (16 << 10) - 3;
/// The bytes at which a message ends. Fluent Bit drops the connection at a message that exceeds its buffer, which is often
/// set to 64 KB.
const MESSAGE_BYTES: usize = 32 << 10;

/// The long lines whose last part is still to come.
#[derive(Default)]
pub(super) struct LongLines {
    stdout: Option<LongLine>,
    stderr: Option<LongLine>,
}

struct LongLine {
    id: String,
    parts: u64,
    /// All parts have the time of the first.
    time: i64,
}

/// Encodes the messages of one container.
pub(super) struct Encoder<'a> {
    pub(super) record: &'a ContainerRecord,
    pub(super) tag: &'a str,
    pub(super) chosen: &'a BTreeMap<String, String>,
    pub(super) sub_second: bool,
    pub(super) ack: bool,
}

impl Encoder<'_> {
    /// Encodes the first lines, at least one, and returns their number.
    pub(super) fn message(&self, lines: &[LogLine], long: &mut LongLines) -> (usize, Message) {
        let (mut entries, mut count) = (Vec::new(), 0);
        for line in lines {
            if count > 0 && entries.len() + line.data.len() > MESSAGE_BYTES {
                break;
            }
            self.entry(&mut entries, line, long);
            count += 1;
        }
        let mut bytes = vec![FIXARRAY + 3];
        string(&mut bytes, self.tag.as_bytes());
        header(&mut bytes, (FIXARRAY, 16, ARRAY32), count);
        bytes.extend(entries);
        let ack = self
            .ack
            .then(|| format!("{:016x}{:016x}", backoff::random(), backoff::random()));
        bytes.push(FIXMAP + u8::from(self.ack));
        if let Some(chunk) = &ack {
            string(&mut bytes, b"chunk");
            string(&mut bytes, chunk.as_bytes());
        }
        let packets = vec![bytes];
        (count, Message { packets, ack })
    }

    fn entry(&self, bytes: &mut Vec<u8>, line: &LogLine, long: &mut LongLines) {
        let (source, long) = match line.stream {
            LogStream::Stdout => ("stdout", &mut long.stdout),
            LogStream::Stderr => ("stderr", &mut long.stderr),
        };
        let text = line.data.strip_suffix(b"\n").unwrap_or(&line.data);
        let is_last = text.len() < line.data.len();
        let (mut time, mut partial) = (line.time.0, Vec::new());
        if !is_last || long.is_some() {
            let whole = long.get_or_insert_with(|| LongLine {
                id: (0..4)
                    .map(|_| format!("{:016x}", backoff::random()))
                    .collect(),
                parts: 0,
                time,
            });
            whole.parts += 1;
            time = whole.time;
            partial = vec![
                ("partial_message", true.to_string()),
                ("partial_id", whole.id.clone()),
                ("partial_ordinal", whole.parts.to_string()),
                ("partial_last", is_last.to_string()),
            ];
            long.take_if(|_| is_last || text.len() < MIN_PART);
        }
        let name = format!("/{}", self.record.config.name);
        let mut fields = BTreeMap::from([
            ("container_id", self.record.id.as_bytes()),
            ("container_name", name.as_bytes()),
            ("source", source.as_bytes()),
            ("log", text),
        ]);
        fields.extend(self.chosen.iter().map(|(k, v)| (&**k, v.as_bytes())));
        fields.extend(partial.iter().map(|(k, v)| (*k, v.as_bytes())));

        let word = |number: i64| u32::try_from(number).unwrap_or(0).to_be_bytes();
        bytes.push(FIXARRAY + 2);
        if self.sub_second {
            bytes.extend([FIXEXT8, EVENT_TIME]);
            bytes.extend([word(time / NANOS), word(time % NANOS)].concat());
        } else {
            bytes.push(UINT32);
            bytes.extend(word(time / NANOS));
        }
        header(bytes, (FIXMAP, 16, MAP32), fields.len());
        for (name, value) in fields {
            string(bytes, name.as_bytes());
            string(bytes, value);
        }
    }
}

/// Writes a length: within the marker `short` if it is below `limit`, and otherwise after the marker `long`.
fn header(bytes: &mut Vec<u8>, (short, limit, long): (u8, u8, u8), length: usize) {
    match u8::try_from(length) {
        Ok(length) if length < limit => bytes.push(short + length),
        _ => {
            bytes.push(long);
            bytes.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
        }
    }
}

fn string(bytes: &mut Vec<u8>, text: &[u8]) {
    header(bytes, (FIXSTR, 32, STR32), text.len());
    bytes.extend_from_slice(text);
}

/// Reads the response `{"ack": chunk}`.
pub(super) async fn read_ack(stream: &mut (impl AsyncRead + Unpin), chunk: &str) -> io::Result<()> {
    let wrong = || io::Error::other("the receiver's response does not acknowledge the message");
    if stream.read_u8().await? != FIXMAP + 1 {
        return Err(wrong());
    }
    for expected in ["ack", chunk] {
        let length = match stream.read_u8().await? {
            STR8 | BIN8 => stream.read_u8().await?,
            marker @ FIXSTR..0xc0 => marker - FIXSTR,
            _ => return Err(wrong()),
        };
        let mut text = vec![0; length.into()];
        stream.read_exact(&mut text).await?;
        if text != expected.as_bytes() {
            return Err(wrong());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(sub_second: bool, texts: &[&str]) -> Vec<u8> {
        messages(sub_second, texts).concat()
    }

    fn messages(sub_second: bool, texts: &[&str]) -> Vec<Vec<u8>> {
        let lines = texts.iter().map(|text| LogLine {
            stream: LogStream::Stderr,
            time: model::Timestamp(2 * NANOS + 3),
            data: (*text).into(),
        });
        let encoder = Encoder {
            record: &ContainerRecord::default(),
            tag: "t",
            chosen: &BTreeMap::new(),
            sub_second,
            ack: false,
        };
        let (lines, mut long) = (Vec::from_iter(lines), LongLines::default());
        let (mut rest, mut all) = (&lines[..], Vec::new());
        while !rest.is_empty() {
            let (count, message) = encoder.message(rest, &mut long);
            all.push(message.packets.concat());
            rest = &rest[count..];
        }
        all
    }

    #[test]
    fn a_burst_is_split_into_small_messages() {
        let part = "x".repeat(16 << 10);
        for texts in [vec!["1\n"; 5000], vec![part.as_str(); 9]] {
            let all = messages(false, &texts);
            let longest = all.iter().map(Vec::len).max().unwrap();
            assert!((16 << 10..33 << 10).contains(&longest), "{longest}");
            let text = String::from_utf8_lossy(&all.concat()).into_owned();
            assert_eq!(text.matches("container_id").count(), texts.len());
        }
    }

    #[test]
    fn times_have_seconds_or_nanoseconds() {
        let record =
            b"\x84\xaccontainer_id\xa0\xaecontainer_name\xa1/\xa3log\xa2hi\xa6source\xa6stderr\x80";
        let message = |time: &[u8]| [b"\x93\xa1t\x91\x92", time, record].concat();
        assert_eq!(encoded(false, &["hi\n"]), message(b"\xce\0\0\0\x02"));
        assert_eq!(
            encoded(true, &["hi\n"]),
            message(b"\xd7\0\0\0\0\x02\0\0\0\x03")
        );
    }

    #[test]
    fn the_end_of_a_run_ends_a_long_line() {
        let part = "x".repeat(MIN_PART);
        let bytes = encoded(false, &[&part, "a\n", "b\n", "end", "next run\n"]);
        let text = String::from_utf8_lossy(&bytes);
        let ordinals = text.split("partial_ordinal").skip(1);
        let ordinals: String = ordinals.filter_map(|rest| rest.chars().nth(1)).collect();
        assert_eq!(ordinals, "121");
    }

    #[tokio::test]
    async fn only_the_messages_own_id_acknowledges_it() {
        for (mut response, is_ack) in [
            (&b"\x81\xa3ack\xa2id"[..], true),
            (b"\x81\xa3ack\xd9\x02id", true),
            (b"\x81\xa3ack\xa2no", false),
            (b"\x81\xa3ack\xdb\xff\xff\xff\xff", false),
            (b"HTTP/1.1 400", false),
            (b"", false),
        ] {
            assert_eq!(read_ack(&mut response, "id").await.is_ok(), is_ack);
        }
    }
}
