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

    fn file(&self) -> PathBuf {
        self.table().join(file::NAME)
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
fn the_file_stays_small() {
    let scratch = Scratch::new("small");
    let table = scratch.open();
    for round in 0..40_u8 {
        table.put(b"a", &[round; 20_000]);
        table.flush().expect("flush");
    }
    let length = std::fs::metadata(scratch.file()).expect("a file").len();
    assert!(length < file::MIN_APPENDED + 50_000, "{length}");
    assert_eq!(scratch.open().scan(), [(b"a".to_vec(), vec![39; 20_000])]);
}

#[test]
fn a_damaged_table_yields_all_rows_or_none() {
    let scratch = Scratch::new("damaged");
    let rows = scratch.filled();
    let whole = std::fs::read(scratch.file()).expect("a file");
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        std::fs::write(scratch.file(), damaged).expect("write");
        let found = scratch.open().scan();
        // The damage may only lower the length in the header.
        assert!(found == rows || found.is_empty(), "byte {at}: {found:?}");
        std::fs::write(scratch.file(), &whole[..at]).expect("write");
        assert_eq!(scratch.open().scan(), [], "cut at {at}");
    }
    let found = scratch.open();
    found.put(b"d", b"4");
    found.flush().expect("the table is recreated");
    assert_eq!(scratch.open().scan(), [row("d", "4")]);
}

#[test]
fn an_interrupted_write_loses_no_earlier_one() {
    let scratch = Scratch::new("interrupted");
    let rows = scratch.filled();
    let whole = std::fs::read(scratch.file()).expect("a file");
    let next = file::frame([(&b"a"[..], None)].into_iter());
    for length in 0..next.len() {
        for tail in [&next[..length], &vec![0; length][..]] {
            std::fs::write(scratch.file(), [&whole[..], tail].concat()).expect("write");
            assert_eq!(scratch.open().scan(), rows, "{tail:?}");
        }
    }
}

/// Stores the row `a` in two parts, as 0.2.0 did, and returns it.
fn write_released(scratch: &Scratch) -> (Vec<u8>, Vec<u8>) {
    let value = vec![7; 3000];
    let key = crc32c::crc32c(b"a");
    let digest = u64::from(key) << 32 | u64::from(crc32c::crc32c_append(key, &value));
    let sum = [1, digest, 5].map(u64::to_be_bytes).concat();
    let config = sled::Config::new().path(scratch.table());
    let db = config.flush_every_ms(None).open().expect("a database");
    let tree = db.open_tree("rows-1").expect("a tree");
    let (first, second) = value.split_at(2048);
    tree.insert(b"\0\x01a\0\0", first).expect("insert");
    tree.insert(b"\0\x01a\0\x01", second).expect("insert");
    tree.insert(b"", sum).expect("insert");
    db.flush().expect("flush");
    drop((tree, db));
    // sled's own threads may still have the file open.
    let file = std::fs::File::open(scratch.table().join("db")).expect("sled's file");
    file.lock().expect("lock");
    (b"a".to_vec(), value)
}

#[test]
fn the_table_of_0_2_is_taken_over() {
    let scratch = Scratch::new("released");
    let old = write_released(&scratch);
    // A full disk left this file behind.
    let left = scratch.table().join("snap.0000000000000000.generating");
    std::fs::write(left, "").expect("write");
    let table = scratch.open();
    table.put(b"d", b"4");
    table.flush().expect("flush");
    let files = std::fs::read_dir(scratch.table()).expect("a directory");
    assert_eq!(files.count(), 1);
    assert_eq!(scratch.open().scan(), [old, row("d", "4")]);
}

#[test]
fn a_doubtful_table_of_0_2_is_reset() {
    // A crash inside sled during the last start, and changes that sled has lost.
    for beside in ["journal.opening", "journal.last"] {
        let scratch = Scratch::new(beside);
        write_released(&scratch);
        std::fs::write(scratch.0.join(beside), 6_u64.to_be_bytes()).expect("write");
        let table = scratch.open();
        table.put(b"d", b"4");
        table.flush().expect("the table is recreated");
        assert_eq!(scratch.open().scan(), [row("d", "4")]);
    }
}

#[test]
fn writes_resume_after_a_failure() {
    let scratch = Scratch::new("failure");
    drop(scratch.filled());
    let table = scratch.open();
    // Simulate a failed write, and make recreating the directory fail.
    table.lock().file = None;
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
fn concurrent_writers_lose_no_row() {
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
