use super::*;
use crate::record::{Phase, State};
use futures_util::StreamExt;
use model::Timestamp;
use model::logs::LogStream;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;
use test_support::DEADLINE;

struct Fixture {
    watches: Watches,
    dir: tempfile::TempDir,
    state: watch::Sender<State>,
}

fn entry(number: u64) -> String {
    let stream = if number.is_multiple_of(2) {
        "stdout"
    } else {
        "stderr"
    };
    format!(
        "{{\"log\":\"line {number}\\n\",\"stream\":\"{stream}\",\"time\":\"1970-01-01T00:00:{number:02}Z\"}}\n"
    )
}

fn at(second: i64) -> Option<Timestamp> {
    Some(Timestamp(second * 1_000_000_000))
}

fn all() -> LogOptions {
    LogOptions {
        stdout: true,
        stderr: true,
        ..LogOptions::default()
    }
}

fn following() -> LogOptions {
    let follow = true;
    LogOptions { follow, ..all() }
}

impl Fixture {
    fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let running = State {
            phase: Phase::Running,
            ..State::default()
        };
        let state = watch::Sender::new(running);
        Fixture {
            watches: Watches::new(),
            dir,
            state,
        }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("x-json.log")
    }

    fn rotated(&self, number: u32) -> PathBuf {
        self.dir.path().join(format!("x-json.log.{number}"))
    }

    fn append(&self, text: &str) {
        let file = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.path());
        file.unwrap().write_all(text.as_bytes()).unwrap();
    }

    fn lines(&self, numbers: std::ops::Range<u64>) {
        let mut text = String::new();
        for number in numbers {
            write!(text, "{}", entry(number)).unwrap();
        }
        self.append(&text);
    }

    /// Rotates the log files as the supervisor does.
    fn rotate(&self) {
        let _ = std::fs::rename(self.rotated(1), self.rotated(2));
        std::fs::rename(self.path(), self.rotated(1)).unwrap();
    }

    fn log(&self) -> Log {
        Log::open(&self.path(), 3).unwrap()
    }

    fn exit_container(&self) {
        self.state.send_modify(|state| state.phase = Phase::Exited);
    }

    fn open(&self, options: LogOptions) -> BoxStream<'static, LogLine> {
        self.watches
            .read(self.log(), options, Watched::run(self.state.subscribe()))
            .unwrap()
            .flat_map(futures_util::stream::iter)
            .boxed()
    }

    async fn read(&self, options: LogOptions) -> Vec<u64> {
        collect(self.open(options)).await
    }
}

fn number(line: &LogLine) -> u64 {
    let text = String::from_utf8(line.data.clone()).unwrap();
    text.trim_start_matches("line ").trim().parse().unwrap()
}

async fn collect(stream: BoxStream<'static, LogLine>) -> Vec<u64> {
    let all = stream.map(|line| number(&line)).collect();
    tokio::time::timeout(DEADLINE, all).await.unwrap()
}

async fn next(stream: &mut BoxStream<'static, LogLine>) -> u64 {
    let line = tokio::time::timeout(DEADLINE, stream.next()).await.unwrap();
    number(&line.unwrap())
}

#[tokio::test]
async fn all_files_are_read_oldest_first() {
    let fixture = Fixture::new();
    for lines in [0..3, 3..5, 5..6] {
        fixture.lines(lines);
        if !fixture.rotated(2).try_exists().unwrap() {
            fixture.rotate();
        }
    }
    assert!(fixture.rotated(2).try_exists().unwrap());
    assert_eq!(fixture.read(all()).await, [0, 1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn tail_counts_back_through_rotated_files() {
    let fixture = Fixture::new();
    fixture.lines(0..3);
    fixture.rotate();
    fixture.lines(3..5);
    fixture.rotate();
    fixture.lines(5..6);
    for tail in 0..8 {
        let options = LogOptions {
            tail: Some(tail),
            ..all()
        };
        let expected: Vec<u64> = (6u64.saturating_sub(tail)..6).collect();
        assert_eq!(fixture.read(options).await, expected, "tail {tail}");
    }
}

#[tokio::test]
async fn tail_spans_several_blocks() {
    let fixture = Fixture::new();
    let mut text = String::new();
    for second in 0..5000 {
        text.push_str(&entry(second % 60));
    }
    fixture.append(&text);
    let options = LogOptions {
        tail: Some(4000),
        ..all()
    };
    let expected: Vec<u64> = (1000..5000).map(|second| second % 60).collect();
    assert_eq!(fixture.read(options).await, expected);
}

#[tokio::test]
async fn since_until_and_streams_choose_lines() {
    let fixture = Fixture::new();
    fixture.lines(0..9);
    let since = LogOptions {
        since: at(7),
        ..all()
    };
    assert_eq!(fixture.read(since).await, [7, 8]);
    let until = LogOptions {
        until: at(2),
        ..all()
    };
    assert_eq!(fixture.read(until).await, [0, 1]);
    let stderr = LogOptions {
        stdout: false,
        ..all()
    };
    assert_eq!(fixture.read(stderr).await, [1, 3, 5, 7]);
    // As in Docker, `tail` counts lines of both streams before the stream filter applies.
    let tail = LogOptions {
        stdout: false,
        tail: Some(3),
        ..all()
    };
    assert_eq!(fixture.read(tail).await, [7]);
}

#[tokio::test]
async fn damaged_and_unfinished_lines_are_left_out() {
    let fixture = Fixture::new();
    fixture.append(&entry(1));
    fixture.append("\0\0\0\0{\"log\":\"half\n");
    fixture.append(&entry(2));
    fixture.append("{\"log\":\"unfinished");
    assert_eq!(fixture.read(all()).await, [1, 2]);
    assert_eq!(Fixture::new().read(all()).await, [] as [u64; 0]);
}

#[tokio::test]
async fn bytes_and_streams_arrive_as_written() {
    let fixture = Fixture::new();
    fixture.append("{\"log\":\"a \\\"b\\\" ä\\u0000\",\"stream\":\"stderr\",\"time\":\"2026-11-21T10:16:34.5Z\"}\n");
    let line = fixture.open(all()).next().await.unwrap();
    assert_eq!(line.data, "a \"b\" ä\0".as_bytes());
    assert_eq!(line.stream, LogStream::Stderr);
    assert_eq!(line.time, Timestamp(1_795_256_194_500_000_000));
}

#[tokio::test]
async fn a_follower_sees_new_lines_and_ends_with_the_container() {
    let fixture = Fixture::new();
    fixture.lines(0..2);
    let mut stream = fixture.open(following());
    assert_eq!(next(&mut stream).await, 0);
    assert_eq!(next(&mut stream).await, 1);
    let text = entry(2);
    let (begin, end) = text.split_at(20);
    fixture.append(begin);
    fixture.append(end);
    assert_eq!(next(&mut stream).await, 2);
    fixture.lines(3..5);
    fixture.exit_container();
    assert_eq!(collect(stream).await, [3, 4]);
}

#[tokio::test]
async fn a_follower_can_start_before_the_log_exists() {
    let fixture = Fixture::new();
    let mut stream = fixture.open(following());
    fixture.lines(0..1);
    assert_eq!(next(&mut stream).await, 0);
}

#[tokio::test]
async fn a_follower_continues_across_rotations() {
    let fixture = Fixture::new();
    fixture.lines(0..2);
    let mut stream = fixture.open(LogOptions {
        tail: Some(1),
        ..following()
    });
    assert_eq!(next(&mut stream).await, 1);
    fixture.lines(2..4);
    fixture.rotate();
    fixture.lines(4..6);
    for expected in 2..6 {
        assert_eq!(next(&mut stream).await, expected);
    }
    // Rotate twice before the reader checks again.
    fixture.lines(6..7);
    fixture.rotate();
    fixture.lines(7..8);
    fixture.rotate();
    fixture.lines(8..9);
    fixture.exit_container();
    assert_eq!(collect(stream).await, [6, 7, 8]);
}

#[tokio::test]
async fn until_ends_a_follower() {
    let fixture = Fixture::new();
    let stream = fixture.open(LogOptions {
        until: at(3),
        ..following()
    });
    fixture.lines(0..9);
    assert_eq!(collect(stream).await, [0, 1, 2]);
}

#[tokio::test]
async fn a_follower_continues_after_truncation() {
    let fixture = Fixture::new();
    let cut = |lines| {
        std::fs::write(fixture.path(), "").unwrap();
        fixture.lines(lines);
    };
    fixture.lines(0..5);
    let mut stream = fixture.open(LogOptions {
        tail: Some(0),
        ..following()
    });
    // Refill it to a smaller, equal and larger size, both before and after the reader has checked.
    for lines in [5..7, 7..9, 10..14, 14..19] {
        cut(lines.clone());
        for expected in lines {
            assert_eq!(next(&mut stream).await, expected);
        }
    }
    fixture.append("{\"log\":\"half a line");
    cut(19..20);
    fixture.exit_container();
    assert_eq!(collect(stream).await, [19]);
}

#[tokio::test]
async fn a_follower_can_request_a_marker_after_the_backlog() {
    let fixture = Fixture::new();
    fixture.lines(0..2);
    let options = LogOptions {
        mark: true,
        ..following()
    };
    let mut stream = fixture.open(options);
    assert_eq!(next(&mut stream).await, 0);
    assert_eq!(next(&mut stream).await, 1);
    let mark = tokio::time::timeout(DEADLINE, stream.next()).await.unwrap();
    assert_eq!(mark.unwrap().data, b"");
    fixture.lines(2..3);
    fixture.exit_container();
    assert_eq!(collect(stream).await, [2]);
}

#[tokio::test]
async fn a_position_survives_rotation_and_compression() {
    let fixture = Fixture::new();
    fixture.lines(0..2);
    fixture.rotate();
    fixture.lines(2..5);
    let part = fixture.log().back_to(None).unwrap().remove(0).id;
    fixture.rotate();
    fixture.lines(5..6);
    fixture.log().compress().unwrap();
    assert!(!fixture.rotated(1).try_exists().unwrap() && !fixture.rotated(2).try_exists().unwrap());
    for (part, first) in [(part, 3), ("rotated away".into(), 0)] {
        let start = Start::at(&fixture.log(), &part, entry(2).len() as u64).unwrap();
        let run = Watched::run(fixture.state.subscribe());
        let batches =
            ReceiverStream::new(follow::spawn(fixture.log().into(), start, all(), None, run));
        let lines = batches.flat_map(|batch| futures_util::stream::iter(batch.lines));
        assert_eq!(collect(lines.boxed()).await, Vec::from_iter(first..6));
    }
}

#[tokio::test]
async fn there_can_be_more_followers_than_inotify_instances() {
    let fixture = Fixture::new();
    let mut followers = Vec::from_iter((0..200).map(|_| fixture.open(following())));
    for number in 0..3 {
        fixture.lines(number..number + 1);
        for follower in &mut followers {
            assert_eq!(next(follower).await, number);
        }
        followers.pop();
    }
}

#[test]
fn a_saved_log_is_a_link_or_the_end_of_all_files() {
    use std::os::unix::fs::MetadataExt;
    let fixture = Fixture::new();
    let save = |name: &str, limit: usize| {
        let to = fixture.dir.path().join("saved").join(name);
        let size = saved::save(&fixture.path(), 3, &to, limit as u64).unwrap();
        let text = std::fs::read_to_string(&to).ok()?;
        assert_eq!(size, text.len() as u64);
        Some((text, to.metadata().unwrap().nlink()))
    };
    fixture.lines(0..0);
    assert_eq!(save("empty", 1000), None);
    fixture.lines(0..2);
    assert_eq!(save("off", 0), None);
    assert_eq!(save("whole", 1000), Some((entry(0) + &entry(1), 2)));
    assert_eq!(save("cut", entry(1).len()), Some((entry(1), 1)));
    fixture.rotate();
    fixture.log().compress().unwrap();
    fixture.lines(2..3);
    let end = format!("}}\n{}{}", entry(1), entry(2));
    assert_eq!(save("rotated", end.len()), Some((end, 1)));
    let directory = fixture.dir.path().join("saved").metadata().unwrap();
    assert_eq!(directory.mode() & 0o777, 0o700);
}
