//! The programs that answer from their memory and write later. No standby has what they have not written.

use std::time::Duration;

/// The default time between two dumps of Redis after few writes.
const DUMP_INTERVAL: Duration = Duration::from_secs(3600);
/// Covers the stores that write their log at least each second.
const LOG_INTERVAL: Duration = Duration::from_secs(2);

const REDIS_IMAGES: [&str; 6] = [
    "redis",
    "redis-stack",
    "redis-stack-server",
    "valkey",
    "keydb",
    "dragonfly",
];
/// The programs of Redis and its forks.
pub const REDIS_SERVERS: [&str; 3] = ["redis-server", "valkey-server", "keydb-server"];
const MONGO_IMAGES: [&str; 4] = [
    "mongo",
    "mongodb",
    "mongodb-community-server",
    "percona-server-mongodb",
];
/// The other programs in those images.
#[rustfmt::skip]
const TOOLS: [&str; 8] = [
    "redis-cli", "valkey-cli", "redis-sentinel", "valkey-sentinel", "mongodump", "mongorestore", "mongosh", "mongos",
];

/// A kind of program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    /// Or one of its forks.
    Redis,
    /// Without a replica set, its clients do not wait for the journal by default.
    Mongo,
    /// With `synchronous_commit=off`.
    Postgres,
    /// MySQL or MariaDB, with `innodb_flush_log_at_trx_commit=0`.
    InnoDb,
}

impl Store {
    /// Its name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Store::Redis => "Redis",
            Store::Mongo => "MongoDB",
            Store::Postgres => "PostgreSQL",
            Store::InnoDb => "InnoDB",
        }
    }
}

/// The answered writes that a store may have only in its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unsaved {
    /// The store.
    pub store: Store,
    /// Their greatest age. Settings in files are unknown, so the store's defaults are assumed for those.
    pub age: Duration,
}

/// What a container's spec shows of its program.
#[derive(Debug)]
pub struct Program<'a> {
    image: &'a str,
    /// Those of the command, also inside a shell's script.
    words: Vec<&'a str>,
    /// The same, and then those of the variables, in which images take further flags.
    settings: Vec<&'a str>,
}

/// The path of an image's repository, with its registry.
pub fn repository(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or_default();
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    tagged.map_or(name, |(path, _)| path)
}

/// The last part of a path.
pub fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

impl<'a> Program<'a> {
    /// `command` is the entrypoint and its arguments.
    pub fn new(image: &'a str, command: [&'a [String]; 2], env: &'a [String]) -> Program<'a> {
        let split = |texts: &'a [String], at: &'static str| {
            let words = texts.iter().flat_map(move |it| {
                it.split(move |letter: char| letter.is_whitespace() || at.contains(letter))
            });
            words.filter(|it| !it.is_empty())
        };
        let words = command.into_iter().flat_map(|it| split(it, "\"';"));
        let all = command.into_iter().chain([env]);
        Program {
            image: base_name(repository(image)),
            words: words.collect(),
            settings: all.flat_map(|it| split(it, "\"';=")).collect(),
        }
    }

    /// The value of a setting, in lower case. Its last occurrence counts.
    pub fn setting(&self, name: &str) -> Option<String> {
        let plain = |word: &str| word.to_lowercase().replace('_', "-");
        let mut pairs = self.settings.windows(2);
        let pair = pairs.rfind(|it| plain(it[0]) == plain(name))?;
        Some(pair[1].to_lowercase())
    }

    fn runs(&self, programs: &[&str]) -> bool {
        let mut names = self.words.iter().filter(|it| !it.contains([':', '=']));
        names.any(|it| programs.contains(&base_name(it)))
    }

    fn is(&self, images: &[&str], servers: &[&str]) -> bool {
        self.runs(servers) || (images.contains(&self.image) && !self.runs(&TOOLS))
    }

    /// Whether it is Redis or one of its forks.
    pub fn is_redis(&self) -> bool {
        self.is(&REDIS_IMAGES, &REDIS_SERVERS)
    }

    /// Whether it is Redis, and starts from its append-only file instead of its dump.
    pub fn appends(&self) -> bool {
        self.is_redis() && self.setting("--appendonly").as_deref() == Some("yes")
    }

    /// What it may have answered and not written; `None` if that is nothing, as far as we know.
    pub fn unsaved(&self) -> Option<Unsaved> {
        let has = |name, value| self.setting(name).as_deref() == Some(value);
        let (store, age) = if self.appends() {
            (!has("--appendfsync", "always")).then_some((Store::Redis, LOG_INTERVAL))?
        } else if self.is_redis() {
            (Store::Redis, DUMP_INTERVAL)
        } else if self.is(&MONGO_IMAGES, &["mongod"]) && self.setting("--replSet").is_none() {
            (Store::Mongo, LOG_INTERVAL)
        } else if has("synchronous_commit", "off") || has("--synchronous_commit", "off") {
            (Store::Postgres, LOG_INTERVAL)
        } else {
            has("--innodb_flush_log_at_trx_commit", "0").then_some((Store::InnoDb, LOG_INTERVAL))?
        };
        Some(Unsaved { store, age })
    }
}

#[cfg(test)]
mod tests {
    use super::Store::*;
    use super::*;

    #[test]
    fn a_store_is_known_by_its_image_or_its_command() {
        let safe = "--appendonly yes --appendfsync always";
        let (hour, log) = (Some((Redis, 3600)), Some((Redis, 2)));
        for (image, command, variable, expected) in [
            ("redis:7", "", "", hour),
            ("example.com:5000/valkey/valkey@sha256:00", "", "", hour),
            ("own", "/bin/redis-server --appendonly YES", "", log),
            ("redis", &format!("{safe} --appendfsync no"), "", log),
            ("redis", &format!("exec redis-server {safe};"), "", None),
            ("redis-stack", "", &format!("REDIS_ARGS={safe}"), None),
            ("redis/insight", "", "", None),
            ("redis", "redis-cli --rdb /backups/dump", "", None),
            ("app", "run redis://redis-server", "HOST=redis-server", None),
            ("mongo:8", "", "", Some((Mongo, 2))),
            ("mongo:8", "--replSet=rs0", "", None),
            ("mongo:8", "mongodump --out /backups", "", None),
            ("mongo-express", "", "", None),
            ("postgres", "", "", None),
            ("pg", "-c synchronous_commit=off", "", Some((Postgres, 2))),
            (
                "my",
                "--innodb-flush-log-at-trx-commit=0",
                "",
                Some((InnoDb, 2)),
            ),
            ("my", "--innodb-flush-log-at-trx-commit=2", "", None),
        ] {
            let (args, env) = ([command.to_owned()], [variable.to_owned()]);
            let found = Program::new(image, [&[], &args], &env).unsaved();
            let found = found.map(|it| (it.store, it.age.as_secs()));
            assert_eq!(found, expected, "{image} {command}");
        }
    }
}
