//! Records of who did what, and the bounded log that the managers replicate.

use crate::Timestamp;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The number of records that the cluster keeps: months of a team's deployments, in about 1 MiB of each snapshot.
pub const MAX_RECORDS: usize = 10_000;
/// The maximum length of a record's object in bytes. It fits any valid name, and bounds what a client can have stored.
pub const MAX_OBJECT_BYTES: usize = 256;

/// One thing that a user did. It names objects, and never has their contents. Written by the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// When it was decided (leader's clock).
    pub at: Timestamp,
    /// The user's name.
    pub user: String,
    /// What was done, such as `service.update`.
    pub action: String,
    /// The name of the object; empty if the action has none.
    pub object: String,
}

/// Makes text from a client fit for a record: short, and without characters that control a terminal.
pub fn object_name(text: &str) -> String {
    let mut name = String::new();
    for letter in text.chars() {
        if name.len() + letter.len_utf8() > MAX_OBJECT_BYTES {
            break;
        }
        name.push(if letter.is_control() { '?' } else { letter });
    }
    name
}

/// The last [`MAX_RECORDS`] records. A full log drops the oldest record of the user who has the most, so a busy or
/// hostile user cannot displace the records of the others.
#[derive(Clone, Debug, Default)]
pub struct AuditLog {
    /// Each user's records with their positions in the log, oldest first.
    by_user: BTreeMap<String, VecDeque<(u64, Arc<AuditRecord>)>>,
    pushed: u64,
    len: usize,
}

impl AuditLog {
    /// Appends a record.
    pub fn push(&mut self, record: Arc<AuditRecord>) {
        let own = self.by_user.entry(record.user.clone()).or_default();
        own.push_back((self.pushed, record));
        self.pushed += 1;
        self.len += 1;
        if self.len > MAX_RECORDS {
            self.drop_one();
        }
    }

    fn drop_one(&mut self) {
        let rank = |records: &&mut VecDeque<(u64, _)>| {
            let oldest = records.front().map(|(position, _)| *position);
            (records.len(), std::cmp::Reverse(oldest))
        };
        if let Some(records) = self.by_user.values_mut().max_by_key(rank) {
            records.pop_front();
            self.len -= 1;
        }
        self.by_user.retain(|_, records| !records.is_empty());
    }

    /// All records, oldest first.
    pub fn records(&self) -> Vec<Arc<AuditRecord>> {
        let mut all: Vec<_> = self.by_user.values().flatten().collect();
        all.sort_by_key(|(position, _)| *position);
        all.into_iter().map(|(_, it)| Arc::clone(it)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(user: &str, number: usize) -> Arc<AuditRecord> {
        Arc::new(AuditRecord {
            at: Timestamp(0),
            user: user.into(),
            action: "service.update".into(),
            object: number.to_string(),
        })
    }

    #[test]
    fn a_busy_user_displaces_only_their_own_records() {
        let mut log = AuditLog::default();
        log.push(record("zoe", 0));
        (0..2 * MAX_RECORDS).for_each(|number| log.push(record("ci", number)));
        log.push(record("ann", 0));
        let records = log.records();
        assert_eq!(records.len(), MAX_RECORDS);
        let first = [record("zoe", 0), record("ci", MAX_RECORDS + 2)];
        assert_eq!(records[..2], first);
        assert_eq!(records.last(), Some(&record("ann", 0)));
    }

    #[test]
    fn a_restored_log_drops_the_same_records() {
        let user = |number: usize| ["a", "b", "c"][number % 7 % 3];
        let mut log = AuditLog::default();
        (0..MAX_RECORDS + 5000).for_each(|number| log.push(record(user(number), number)));
        let mut restored = AuditLog::default();
        log.records().into_iter().for_each(|it| restored.push(it));
        for number in 0..100 {
            log.push(record(user(number), number));
            restored.push(record(user(number), number));
        }
        assert_eq!(log.records(), restored.records());
    }

    #[test]
    fn object_names_are_short_and_printable() {
        assert_eq!(object_name("web\n\u{1b}[2J"), "web??[2J");
        assert_eq!(object_name(&"€".repeat(999)).len(), 255);
    }
}
