//! Reads one process from `/proc` and formats it as `ps` does.

use super::read;
use crate::{clock, host};
use sandbox::meter::NANOS_PER_TICK;
use std::io::Read;

const TICKS_PER_SECOND: u64 = 1_000_000_000 / NANOS_PER_TICK;
const SECONDS_PER_DAY: u64 = 86_400;
/// Maximum bytes shown of a command line, since a container controls their length and number.
const MAX_COMMAND: u64 = 32 << 10;

/// Host data shared by all processes.
pub(super) struct Host {
    /// Seconds since 1970.
    now: u64,
    /// Ticks since boot.
    uptime: u64,
    memory_kib: u64,
    users: String,
    groups: String,
}

impl Host {
    pub(super) fn read() -> Host {
        // Seconds with two decimals, so the digits are ticks.
        let uptime = read("/proc/uptime").replace('.', "");
        Host {
            now: clock::now() / 1_000_000_000,
            uptime: number(uptime.split(' ').next().unwrap_or_default()),
            memory_kib: host::resources().memory_bytes.unsigned_abs() >> 10,
            users: read("/etc/passwd"),
            groups: read("/etc/group"),
        }
    }
}

pub(super) struct Process<'a> {
    host: &'a Host,
    pub(super) pid: i32,
    pub(super) name: String,
    /// The fields of `stat` after the name.
    fields: Vec<String>,
    status: String,
}

impl Process<'_> {
    /// Returns `None` if the process has exited.
    pub(super) fn read(host: &Host, pid: i32) -> Option<Process<'_>> {
        let stat = read(&format!("/proc/{pid}/stat"));
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(')')?;
        Some(Process {
            host,
            pid,
            name: printable(name),
            fields: fields.split_whitespace().map(Into::into).collect(),
            status: Some(read(&format!("/proc/{pid}/status")))
                .filter(|status| !status.is_empty())?,
        })
    }

    /// A field of `stat`, by its number in proc_pid_stat(5).
    pub(super) fn field(&self, number: usize) -> String {
        self.fields.get(number - 3).cloned().unwrap_or_default()
    }

    /// A word of a line of `status`, or 0 if it is missing, as for the memory of a process that has exited.
    pub(super) fn status(&self, key: &str, word: usize) -> String {
        let line = self.status.lines().find_map(|line| line.strip_prefix(key));
        line.and_then(|line| line.split_whitespace().nth(word))
            .unwrap_or("0")
            .into()
    }

    /// The user's name: `which` is 0 for the real user and 1 for the effective one.
    pub(super) fn user(&self, which: usize) -> String {
        name_of(&self.host.users, self.status("Uid:", which))
    }

    pub(super) fn group(&self) -> String {
        name_of(&self.host.groups, self.status("Gid:", 1))
    }

    pub(super) fn command(&self) -> String {
        let mut words = Vec::new();
        let file = std::fs::File::open(format!("/proc/{}/cmdline", self.pid));
        match file.and_then(|file| file.take(MAX_COMMAND).read_to_end(&mut words)) {
            Ok(1..) => printable(
                String::from_utf8_lossy(&words)
                    .replace(['\0', '\n'], " ")
                    .trim_end(),
            ),
            _ => format!("[{}]", self.name),
        }
    }

    fn cpu_ticks(&self) -> u64 {
        number(&self.field(14)) + number(&self.field(15))
    }

    fn age_ticks(&self) -> u64 {
        self.host.uptime.saturating_sub(number(&self.field(22)))
    }

    pub(super) fn cpu_seconds(&self) -> u64 {
        self.cpu_ticks() / TICKS_PER_SECOND
    }

    pub(super) fn age_seconds(&self) -> u64 {
        self.age_ticks() / TICKS_PER_SECOND
    }

    /// The average usage of one CPU over the process's lifetime.
    pub(super) fn cpu_permille(&self) -> u64 {
        self.cpu_ticks() * 1000 / self.age_ticks().max(1)
    }

    pub(super) fn memory_permille(&self) -> u64 {
        number(&self.status("VmRSS:", 0)) * 1000 / self.host.memory_kib.max(1)
    }

    /// The time of day in UTC, or the date when it is more than a day ago.
    pub(super) fn start(&self) -> String {
        let seconds = self.host.now.saturating_sub(self.age_seconds());
        let stamp = clock::stamp(seconds.cast_signed());
        match self.age_seconds() < SECONDS_PER_DAY {
            true => stamp[7..12].into(),
            false => format!("{}{:0>2}", &stamp[..3], stamp[4..6].trim()),
        }
    }

    /// Containers have pseudo terminals only.
    pub(super) fn terminal(&self) -> String {
        match number(&self.field(7)) {
            0 => "?".into(),
            device => format!("pts/{}", rustix::fs::minor(device)),
        }
    }

    /// With BSD's letters: priority, leader of a session, threads, in the foreground.
    pub(super) fn state(&self) -> String {
        let nice = self.field(19);
        let letters = [
            ('<', nice.starts_with('-')),
            ('N', number(&nice) > 0),
            ('s', self.field(6) == self.pid.to_string()),
            ('l', number(&self.field(20)) > 1),
            ('+', self.field(5) == self.field(8)),
        ];
        let mut state = self.field(3);
        state.extend(
            letters
                .iter()
                .filter(|(_, is)| *is)
                .map(|(letter, _)| letter),
        );
        state
    }
}

/// `[days-]hh:mm:ss`.
pub(super) fn span(seconds: u64) -> String {
    let time = format!(
        "{:02}:{:02}:{:02}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60
    );
    match seconds / SECONDS_PER_DAY {
        0 => time,
        days => format!("{days}-{time}"),
    }
}

fn number(text: &str) -> u64 {
    text.parse().unwrap_or(0)
}

fn name_of(table: &str, id: String) -> String {
    let line = table
        .lines()
        .find(|line| line.split(':').nth(2) == Some(&id));
    line.and_then(|line| line.split(':').next())
        .map_or(id, Into::into)
}

/// Replaces control characters, so that a container cannot control the viewer's terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}
