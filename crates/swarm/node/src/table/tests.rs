use super::*;

/// A temporary directory that is removed on drop, even after a failure.
struct Scratch(PathBuf);

impl Scratch {
    fn new(name: &str) -> Scratch {
        let name = format!("starling-table-{}-{name}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        std::fs::create_dir(&directory).expect("a directory");
        Scratch(directory)
    }

    fn table(&self) -> PathBuf {
        self.0.join("journal")
    }

    fn open(&self) -> Table {
        Table::open(&self.table())
    }

    /// Three rows on disk.
    fn filled(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let table = self.open();
        for key in [b"a", b"b", b"c"] {
            table.put(key, b"value");
            table.flush().expect("flush");
        }
        table.scan()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).expect("clean up");
    }
}

fn row(key: &str, value: &str) -> (Vec<u8>, Vec<u8>) {
    (key.into(), value.into())
}

#[test]
fn flushed_rows_survive_reopening() {
    let scratch = Scratch::new("flushed");
    {
        let table = scratch.open();
        for (key, value) in [("1", "one"), ("2", "two"), ("3", "")] {
            table.put(key.as_bytes(), value.as_bytes());
        }
        table.flush().expect("flush");
        table.delete(b"1");
        table.put(b"2", b"TWO");
        table.flush().expect("flush");
        table.put(b"4", b"never flushed");
    }
    let table = scratch.open();
    assert_eq!(table.scan(), [row("2", "TWO"), row("3", "")]);
    table.clear().expect("clear");
    drop(table);
    assert_eq!(scratch.open().scan(), []);
}

#[test]
fn large_rows_are_stored_completely_in_the_synced_file() {
    let scratch = Scratch::new("large");
    let value = |length: usize| -> Vec<u8> { (0..length).map(|at| (at % 251) as u8).collect() };
    {
        let table = scratch.open();
        for key in 0..40_u8 {
            table.put(&[key], &value(20_000 + usize::from(key)));
        }
        table.flush().expect("flush");
        // Shorter and longer than before.
        table.put(&[7], &value(3));
        table.put(&[8], &value(300_000));
        table.flush().expect("flush");
    }
    let blobs = std::fs::read_dir(scratch.table().join("blobs"));
    assert_eq!(blobs.expect("sled's directory of large pages").count(), 0);
    let rows = scratch.open().scan();
    assert_eq!(rows.len(), 40);
    assert_eq!((rows[7].1.len(), rows[8].1.len()), (3, 300_000));
    assert_eq!(rows[39].1, value(20_039));
}

#[test]
fn a_damaged_table_yields_all_rows_or_none() {
    let scratch = Scratch::new("damaged");
    let rows = scratch.filled();
    let file = scratch.table().join("db");
    let whole = std::fs::read(&file).expect("sled's file");
    let mut noticed = 0;
    for at in (0..whole.len()).step_by(whole.len() / 200 + 1) {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        std::fs::write(&file, damaged).expect("write");
        let found = scratch.open().scan();
        // The damage may hit bytes that are no longer in use.
        assert!(found == rows || found.is_empty(), "byte {at}: {found:?}");
        noticed += usize::from(found.is_empty());
    }
    assert!(noticed > 0);
    for text in [&b""[..], &whole[..whole.len() / 2], &[0; 1000]] {
        std::fs::write(&file, text).expect("write");
        let found = scratch.open();
        assert_eq!(found.scan(), []);
        found.put(b"d", b"4");
        found.flush().expect("the table is recreated");
        drop(found);
        assert_eq!(scratch.open().scan(), [row("d", "4")]);
    }
}

#[test]
fn a_database_that_sled_cannot_open_does_not_prevent_startup() {
    let scratch = Scratch::new("opening");
    let rows = scratch.filled();
    // A full disk leaves this file behind.
    let left = scratch.table().join("snap.0000000000000000.generating");
    std::fs::write(&left, "").expect("write");
    assert_eq!(scratch.open().scan(), rows);
    assert!(!left.try_exists().unwrap());
    // Simulate a crash inside sled during the last start.
    let mark = scratch.0.join("journal.opening");
    std::fs::write(&mark, "").expect("write");
    let table = scratch.open();
    assert_eq!(table.scan(), []);
    table.put(b"d", b"4");
    table.flush().expect("the table is recreated");
    drop(table);
    assert_eq!(scratch.open().scan(), [row("d", "4")]);
}

#[test]
fn writes_resume_after_a_failure() {
    let scratch = Scratch::new("failure");
    drop(scratch.filled());
    let table = scratch.open();
    // Simulate a sled error, and make recreating the directory fail.
    lock(&table.0.stored).disk = None;
    let away = scratch.0.join("away");
    std::fs::rename(scratch.table(), &away).expect("rename");
    std::fs::write(scratch.table(), "no directory").expect("write");
    table.put(b"d", b"4");
    table.flush().expect_err("it cannot be written");
    table.delete(b"a");
    table.flush().expect_err("it cannot be written");
    std::fs::remove_file(scratch.table()).expect("remove");
    table.flush().expect("it can be written again");
    let rows = [row("b", "value"), row("c", "value"), row("d", "4")];
    assert_eq!(table.scan(), rows);
    drop(table);
    assert_eq!(scratch.open().scan(), rows);
}

#[test]
fn many_writers_share_a_sync() {
    let scratch = Scratch::new("many");
    let table = scratch.open();
    std::thread::scope(|scope| {
        for writer in 0..20_u8 {
            let table = &table;
            scope.spawn(move || {
                for number in 0..5 {
                    table.put(&[writer, number], b"x");
                    table.flush().expect("flush");
                }
            });
        }
    });
    drop(table);
    assert_eq!(scratch.open().scan().len(), 100);
}
