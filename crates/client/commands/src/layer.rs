//! Decides which of the files that a container has written outside of its mounts may be data. No I/O.

use api_types::files::{FileChange, PATH_STAT_HEADER, PathStat};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::collections::BTreeSet;
use std::path::Path;

/// The `Kind` of a change that has removed a file.
const DELETED: u32 = 2;
/// The bits of Go's `FileMode` that give the kind of a file. None is set for a regular one.
const KIND_BITS: u32 = 0x8f28_0000;

/// What the engine itself puts into a container.
const OF_ENGINE: [&str; 8] = [
    "/.dockerenv",
    "/dev",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/resolv.conf",
    "/proc",
    "/sbin/docker-init",
    "/sys",
];
/// The system's places for what a program can do without.
const CACHES: [&str; 8] = [
    "/run",
    "/var/lib/apt/lists",
    "/var/lib/logrotate",
    "/var/lib/nginx",
    "/var/lib/php/sessions",
    "/var/lock",
    "/var/run",
    "/var/spool/nginx",
];
/// The names of such places at any depth, as in `/var/cache` and `/app/tmp`.
const CACHE_NAMES: [&str; 8] = [
    ".cache",
    ".npm",
    "__pycache__",
    "cache",
    "log",
    "logs",
    "temp",
    "tmp",
];
/// Compiled Python, and what only a running process or a shell uses.
const DISPOSABLE_ENDS: [&str; 8] = [
    ".lesshst",
    ".lock",
    ".pid",
    ".pyc",
    ".pyo",
    ".viminfo",
    ".wget-hsts",
    "nohup.out",
];
/// What entrypoints derive from variables, besides nginx's settings.
const GENERATED: [&str; 8] = [
    "/etc/group",
    "/etc/gshadow",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/etc/passwd",
    "/etc/shadow",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/timezone",
];
const DATABASE_EXTENSIONS: [&str; 13] = [
    "aof", "db", "db3", "duckdb", "fdb", "ibd", "ldb", "mdb", "rdb", "sqlite", "sqlite3", "sst",
    "wt",
];
const DATABASE_NAMES: [&str; 3] = ["PG_VERSION", "WiredTiger", "ibdata1"];
/// The offsets and bytes by which SQLite, Redis, DuckDB, bbolt and LMDB know their files.
const DATABASE_MAGIC: [(usize, &[u8]); 5] = [
    (0, b"SQLite format 3\0"),
    (0, b"REDIS0"),
    (8, b"DUCK"),
    (16, b"\xed\xda\x0c\xed"),
    (16, b"\xde\xc0\xef\xbe"),
];

/// What the path of a regular file tells. The order is that in which they are examined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// It is data, wherever it is.
    Database,
    /// It may be data.
    Unknown,
    /// It is dispensable if it was written during the container's start.
    Generated,
    /// It is dispensable unless its content is that of a database.
    Cache,
}

/// `None` for a file that is dispensable in any case.
fn kind(path: &str) -> Option<Kind> {
    let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
    let (stem, extension) = name.rsplit_once('.').unwrap_or((name, ""));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    // Kafka, LevelDB and RocksDB keep their records in numbered logs. A number that begins otherwise is a date.
    let is_segment = extension == "log" && stem.starts_with("00") && is_number(stem);
    if DATABASE_EXTENSIONS.contains(&extension.to_lowercase().as_str())
        || DATABASE_NAMES.contains(&name)
        || is_segment
    {
        return Some(Kind::Database);
    }
    let is_history = name.starts_with('.') && name.ends_with("_history");
    let is_log = extension == "log" || name.contains(".log.") || name.contains(".log-");
    let is_cache = CACHES.iter().any(|it| Path::new(path).starts_with(it))
        || directory.split('/').any(|it| CACHE_NAMES.contains(&it));
    // `usermod` keeps the former file under its name with a dash.
    let is_generated = GENERATED.contains(&path.trim_end_matches('-'))
        || (path.starts_with("/etc/nginx/") && extension == "conf");
    if is_history || is_log || DISPOSABLE_ENDS.iter().any(|it| name.ends_with(it)) {
        None
    } else if is_cache {
        Some(Kind::Cache)
    } else if is_generated {
        Some(Kind::Generated)
    } else {
        Some(Kind::Unknown)
    }
}

/// What the answer to a HEAD of a container's archive says about the path.
pub fn stat_in(headers: &http::HeaderMap) -> Option<PathStat> {
    let json = BASE64_STANDARD
        .decode(headers.get(PATH_STAT_HEADER)?)
        .ok()?;
    api_types::from_json(&json).ok()
}

/// Whether it is a regular file.
pub fn is_regular(stat: &PathStat) -> bool {
    stat.mode & KIND_BITS == 0
}

/// Whether a file that begins with these bytes is a database.
pub fn is_database(start: &[u8]) -> bool {
    let has = |(at, magic): &(usize, &[u8])| start.get(*at..at + magic.len()) == Some(*magic);
    DATABASE_MAGIC.iter().any(has)
}

/// The changed paths that may be files of data, the likeliest first. `mounts` are the targets of the container's mounts.
pub fn suspects<'a>(changes: &'a [FileChange], mounts: &[&str]) -> Vec<(Kind, &'a str)> {
    let parents = changes.iter().filter_map(|it| it.path.rsplit_once('/'));
    let parents = BTreeSet::from_iter(parents.map(|it| it.0));
    let is_mounted = |path: &str| {
        // A mount point is listed under its resolved path, and most images link `/bin`, `/sbin` and `/lib` into `/usr`.
        let is_linked = |it: &&str| {
            ["/bin/", "/sbin/", "/lib"]
                .iter()
                .any(|to| it.starts_with(to))
        };
        let alias = path.strip_prefix("/usr").filter(is_linked).unwrap_or(path);
        let is_of = |target: &&str| {
            [path, alias]
                .iter()
                .any(|it| Path::new(it).starts_with(target))
        };
        mounts.iter().chain(&OF_ENGINE).any(is_of)
    };
    let written = changes.iter().filter(|it| it.kind != DELETED);
    let leaves = (written.map(|it| it.path.as_str())).filter(|it| !parents.contains(it));
    let own = leaves.filter(|it| !is_mounted(it));
    let mut all = Vec::from_iter(own.filter_map(|it| Some((kind(it)?, it))));
    all.sort_by_key(|(kind, path)| (*kind, path.matches('/').count(), *path));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(paths: &str) -> Vec<FileChange> {
        let change = |path: &str| FileChange {
            kind: if path.starts_with('-') { DELETED } else { 1 },
            path: path.trim_start_matches('-').into(),
        };
        paths.split_whitespace().map(change).collect()
    }

    #[test]
    fn a_path_tells_what_a_file_may_be() {
        for (paths, expected) in [
            (
                "/app/db.sqlite3 /tmp/app.DB /var/cache/dump.rdb /tmp/pg/PG_VERSION /tmp/kafka-logs/a-0/00000000.log",
                Some(Kind::Database),
            ),
            (
                "/app/uploads/a.jpg /app/.installed /etc/app/key /etc/nginx/ssl/key.pem /runs/1 /app/cache /app/order_history",
                Some(Kind::Unknown),
            ),
            (
                "/etc/nginx/conf.d/default.conf /etc/passwd-",
                Some(Kind::Generated),
            ),
            (
                "/tmp/a /var/cache/nginx/a /var/log/syslog /run/a /root/.cache/pip/a /app/tmp/a",
                Some(Kind::Cache),
            ),
            (
                "/app/__pycache__/a.cpython-313.pyc /app/a.pid /app/a.log /app/a.log.1.gz /app/20270105.log /root/.ash_history",
                None,
            ),
        ] {
            for path in paths.split(' ') {
                assert_eq!(kind(path), expected, "{path}");
            }
        }
    }

    #[test]
    fn directories_mounts_and_removed_files_are_no_suspects() {
        let changes = added(
            "/app /app/notes /app/z.db /app/app.conf /data /data/a.db /database /etc -/etc/motd /usr/sbin/docker-init /usr/data/a",
        );
        let found = suspects(&changes, &["/app/app.conf", "/data/"]);
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| it.1)),
            ["/app/z.db", "/database", "/app/notes", "/usr/data/a"]
        );
    }

    #[test]
    fn a_database_is_known_by_its_first_bytes() {
        assert!(is_database(b"SQLite format 3\0\x10\0") && is_database(b"REDIS0011"));
        assert!(!is_database(b"SQLite") && !is_database(b""));
    }
}
