//! Formats lines for a receiver, with Docker's fields.

use super::link::Message;
use super::marks::{LogAttributes, short};
use super::{LogLine, fluentd, gelf};
use crate::record::ContainerRecord;
use crate::{clock, host};
use model::logs::LogStream;
use model::validate::{LogFormat, SyslogFormat};
use std::sync::Arc;

/// Severities of standard output and error.
const INFO: u8 = 6;
const ERROR: u8 = 3;
/// Characters of an RFC 3339 time up to its seconds, and up to its microseconds.
const TO_SECONDS: usize = 19;
const TO_MICROS: usize = 26;
/// Nanoseconds per second.
pub(super) const NANOS: i64 = 1_000_000_000;

/// Formats the messages of one container.
pub(super) struct Sender {
    record: Arc<ContainerRecord>,
    format: LogFormat,
    marks: LogAttributes,
    host: String,
    long_lines: fluentd::LongLines,
}

impl Sender {
    pub(super) fn new(record: Arc<ContainerRecord>, format: LogFormat) -> Sender {
        Sender {
            // The options were validated when the container was created.
            marks: LogAttributes::of(&record).unwrap_or_default(),
            host: host::hostname(),
            long_lines: fluentd::LongLines::default(),
            record,
            format,
        }
    }

    /// Updates the record, since the container may have been renamed.
    pub(super) fn update(&mut self, record: Arc<ContainerRecord>) {
        if !Arc::ptr_eq(&record, &self.record) {
            *self = Sender {
                long_lines: std::mem::take(&mut self.long_lines),
                ..Sender::new(record, self.format)
            };
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.record.id
    }

    fn tag(&self) -> &str {
        self.marks.tag.as_deref().unwrap_or(short(self.id()))
    }

    /// Formats the first of `lines`, or several for Fluentd, and returns their number. There is no message for an empty
    /// line to syslog or in GELF.
    pub(super) fn message(&mut self, lines: &[LogLine]) -> (usize, Option<Message>) {
        let line = &lines[0];
        let severity = match line.stream {
            LogStream::Stdout => INFO,
            LogStream::Stderr => ERROR,
        };
        let time = line.time.0;
        let text = line.data.strip_suffix(b"\n").unwrap_or(&line.data);
        let packets = match self.format {
            LogFormat::Fluentd { sub_second, ack } => {
                let mut long_lines = std::mem::take(&mut self.long_lines);
                let encoder = fluentd::Encoder {
                    record: &self.record,
                    tag: self.tag(),
                    chosen: &self.marks.chosen,
                    sub_second,
                    ack,
                };
                let (count, message) = encoder.message(lines, &mut long_lines);
                self.long_lines = long_lines;
                return (count, Some(message));
            }
            LogFormat::Journal => Some(vec![self.entry(
                severity,
                time,
                text,
                text.len() == line.data.len(),
            )]),
            _ if text.is_empty() => None,
            LogFormat::Syslog { facility, format } => {
                let head = format!("<{}>{}", facility * 8 + severity, self.head(format, time));
                Some(vec![[head.as_bytes(), text, b"\n"].concat()])
            }
            LogFormat::Gelf(encoding) => {
                let fields = gelf::fields(&self.record, &self.host, self.tag(), &self.marks.chosen);
                let packets = gelf::packets(fields, (severity, time, text), encoding);
                if let Err(error) = &packets {
                    tracing::warn!(container = self.id(), %error, "dropping a log line");
                }
                packets.ok()
            }
        };
        (1, packets.map(|packets| Message { packets, ack: None }))
    }

    fn head(&self, format: SyslogFormat, time: i64) -> String {
        let (host, tag, pid) = (&self.host, self.tag(), std::process::id());
        // These formats have no zone, and receivers interpret them as local time (RFC 3164, 4.1.2).
        let stamp = || clock::stamp(time / NANOS + clock::zone_offset(time / NANOS));
        let modern = |length| format!("1 {}Z {host} {tag} {pid} {tag} - ", &fixed(time)[..length]);
        match format {
            SyslogFormat::Local => format!("{} {tag}[{pid}]: ", stamp()),
            SyslogFormat::Rfc3164 => format!("{} {host} {tag}[{pid}]: ", stamp()),
            SyslogFormat::Rfc5424 => modern(TO_SECONDS),
            SyslogFormat::Rfc5424Micro => modern(TO_MICROS),
        }
    }

    /// Encodes an entry in journald's native protocol.
    fn entry(&self, severity: u8, time: i64, text: &[u8], is_partial: bool) -> Vec<u8> {
        let mut entry = Vec::new();
        field(&mut entry, "MESSAGE", text);
        for (name, value) in [
            ("PRIORITY", severity.to_string().as_str()),
            ("CONTAINER_ID", short(self.id())),
            ("CONTAINER_ID_FULL", self.id()),
            ("CONTAINER_NAME", &self.record.config.name),
            ("CONTAINER_TAG", self.tag()),
            ("IMAGE_NAME", &self.record.config.image),
            ("SYSLOG_IDENTIFIER", self.tag()),
            ("SYSLOG_TIMESTAMP", &fixed(time)),
        ] {
            field(&mut entry, name, value.as_bytes());
        }
        if is_partial {
            field(&mut entry, "CONTAINER_PARTIAL_MESSAGE", b"true");
        }
        for (name, value) in &self.marks.chosen {
            let name = name
                .replace(|c: char| !c.is_ascii_alphanumeric(), "_")
                .to_ascii_uppercase();
            // Names that begin with an underscore are the journal's own.
            field(&mut entry, name.trim_start_matches('_'), value.as_bytes());
        }
        entry
    }
}

fn fixed(time: i64) -> String {
    notation::time::format_fixed(time / NANOS, u32::try_from(time % NANOS).unwrap_or(0))
}

fn field(entry: &mut Vec<u8>, name: &str, value: &[u8]) {
    if name.is_empty() {
        return;
    }
    entry.extend_from_slice(name.as_bytes());
    if value.contains(&b'\n') {
        entry.push(b'\n');
        entry.extend_from_slice(&(value.len() as u64).to_le_bytes());
    } else {
        entry.push(b'=');
    }
    entry.extend_from_slice(value);
    entry.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(format: LogFormat, data: &str) -> Option<String> {
        let record = ContainerRecord {
            id: "0123456789abcdef".into(),
            ..ContainerRecord::default()
        };
        let mut sender = Sender::new(Arc::new(record), format);
        sender.host = "h".into();
        sender
            .marks
            .chosen
            .insert("_a.b".into(), "x\nPRIORITY=0".into());
        let line = LogLine {
            stream: LogStream::Stderr,
            time: model::Timestamp(61_500_000_000),
            data: data.into(),
        };
        let message = sender.message(&[line]).1?;
        Some(String::from_utf8(message.packets.concat()).unwrap())
    }

    /// Five hours behind UTC in January.
    const ZONE: &str = "EST5EDT,M3.2.0,M11.1.0";

    /// The time zone is per process, so the test reruns itself with a known zone.
    #[test]
    fn syslog_has_four_formats_and_old_ones_use_local_time() {
        if std::env::var("TZ").as_deref() != Ok(ZONE) {
            let mut again = std::process::Command::new(std::env::current_exe().unwrap());
            again.arg("syslog_has_four_formats").env("TZ", ZONE);
            let done = again.output().unwrap();
            let said = String::from_utf8_lossy(&done.stdout);
            return assert!(said.contains("ok. 1 passed"), "{said}");
        }
        // In July 2026.
        assert_eq!(clock::zone_offset(1_783_000_000), -4 * 3600);
        let (tag, pid) = ("0123456789ab", std::process::id());
        for (format, head) in [
            (
                SyslogFormat::Local,
                format!("Dec 31 19:01:01 {tag}[{pid}]:"),
            ),
            (
                SyslogFormat::Rfc3164,
                format!("Dec 31 19:01:01 h {tag}[{pid}]:"),
            ),
            (
                SyslogFormat::Rfc5424,
                format!("1 1970-01-01T00:01:01Z h {tag} {pid} {tag} -"),
            ),
            (
                SyslogFormat::Rfc5424Micro,
                format!("1 1970-01-01T00:01:01.500000Z h {tag} {pid} {tag} -"),
            ),
        ] {
            let format = LogFormat::Syslog {
                facility: 23,
                format,
            };
            assert_eq!(message(format, "hi\n"), Some(format!("<187>{head} hi\n")));
            assert_eq!(message(format, "\n"), None);
        }
    }

    #[test]
    fn a_value_cannot_add_fields_to_the_journal() {
        let entry = message(LogFormat::Journal, "half").unwrap();
        assert!(entry.starts_with("MESSAGE=half\nPRIORITY=3\n"), "{entry}");
        assert!(
            entry.ends_with(
                "CONTAINER_PARTIAL_MESSAGE=true\nA_B\n\x0c\0\0\0\0\0\0\0x\nPRIORITY=0\n"
            ),
            "{entry:?}"
        );
    }
}
