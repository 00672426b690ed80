//! What real SQLite waits for with `sync=write`.

use crate::rig::Rig;
use crate::waits::status;

fn protected() -> Rig {
    let mut rig = Rig::new("mount -t tmpfs none content");
    rig.state.each_write = true;
    rig.connect();
    rig.lists(1);
    rig
}

#[test]
fn a_commit_waits_about_once_and_a_copy_of_its_log_waits_for_each_write() {
    let rig = protected();
    let waits_of = |program: &str| {
        let before = status(&rig).waits.changes;
        rig.python("mount", program);
        status(&rig).waits.changes - before
    };
    let commits = waits_of(
        "import os, sqlite3
db = sqlite3.connect('db', isolation_level=None)
db.executescript('pragma journal_mode=wal; pragma synchronous=normal; create table t (n); create index i on t (n)')
for n in range(200): db.execute(f'insert into t values ({n})')
os._exit(0)",
    );
    assert!((200..260).contains(&commits), "{commits}");
    let copy = waits_of("import os; os.system('dd if=db-wal of=copy-wal bs=1024 count=40')");
    assert!(copy >= 40, "{copy}");
}

/// After each commit, the program compares the standby's log with its own. The stream is slow in that direction, so a write
/// that has not waited would still be on its way.
#[test]
fn the_standby_has_each_transaction_when_it_is_committed() {
    let mut rig = protected();
    rig.disconnect(true).unwrap();
    rig.change_delay = std::time::Duration::from_millis(15);
    rig.connect();
    rig.python(
        "mount",
        "import sqlite3
from pathlib import Path
for size in 512, 4096:
    db = sqlite3.connect(f'{size}', isolation_level=None)
    db.executescript(f'pragma page_size={size}; pragma journal_mode=wal; pragma synchronous=normal; pragma cache_size=10')
    # The last two do not fit in the cache, and the last overwrites its own frames.
    fill = f'insert into t values (randomblob({size} * 14));'
    for script in 'create table t (n)', *['insert into t values (1)'] * 5, 'pragma wal_checkpoint(restart); delete from t', fill, \\
            f'begin; {fill} delete from t where rowid > 1; {fill} commit':
        db.executescript(script)
        copy = Path(f'../../standby/content/{size}-wal').read_bytes()
        assert copy == Path(f'../../content/{size}-wal').read_bytes(), script",
    );
}
