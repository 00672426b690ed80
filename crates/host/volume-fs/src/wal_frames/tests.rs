use super::*;

const PAGE: usize = 512;
const FRAME: usize = FRAME_HEADER + PAGE;
const SALTS: [u8; 8] = [7; 8];

#[derive(Default)]
struct Log {
    bytes: Vec<u8>,
    frames: WalFrames,
}

impl Log {
    fn with(magic: u32, version: u32, page_size: u32) -> Log {
        let numbers = [magic, version, page_size, 0].map(u32::to_be_bytes);
        let mut bytes = [numbers.as_flattened(), &SALTS].concat();
        bytes.extend(checksum(&[0; 8], &bytes, magic & 1 == 1));
        Log {
            bytes,
            ..Log::default()
        }
    }

    fn new() -> Log {
        Log::with(MAGIC, VERSION, PAGE as u32)
    }

    fn waits(&mut self, offset: usize, data: &[u8]) -> bool {
        let Log { bytes, frames } = self;
        bytes.resize(bytes.len().max(offset + data.len()), 0);
        bytes[offset..][..data.len()].copy_from_slice(data);
        let read = |at, length| {
            Some(
                bytes
                    .iter()
                    .skip(at as usize)
                    .take(length)
                    .copied()
                    .collect(),
            )
        };
        !frames.precedes_commit(1, offset as u64, data, &read)
    }

    /// The offset and the header of the frame with this index, for a page of ones.
    fn header(&self, index: usize, is_commit: bool) -> (usize, Vec<u8>) {
        let (offset, is_big_endian) = (LOG_HEADER + index * FRAME, self.bytes[3] & 1 == 1);
        let previous = if index == 0 { 24 } else { offset - FRAME + 16 };
        let start = [5, u32::from(is_commit)].map(u32::to_be_bytes).concat();
        let sum = checksum(&self.bytes[previous..][..8], &start, is_big_endian);
        let sum = checksum(&sum, &[1; PAGE], is_big_endian);
        (offset, [&start[..], &SALTS, &sum].concat())
    }

    /// Writes a frame in three parts, and returns which of them wait.
    fn append(&mut self, index: usize, is_commit: bool) -> [bool; 3] {
        let (offset, header) = self.header(index, is_commit);
        [
            self.waits(offset, &header),
            self.waits(offset + FRAME_HEADER, &[1; 100]),
            self.waits(offset + FRAME_HEADER + 100, &[1; PAGE - 100]),
        ]
    }
}

#[test]
fn only_the_write_that_completes_a_commit_waits() {
    for magic in [MAGIC, MAGIC | 1] {
        let mut log = Log::with(magic, VERSION, PAGE as u32);
        assert_eq!(log.append(0, true), [false, false, true]);
        assert_eq!(log.append(1, false), [false; 3]);
        assert_eq!(log.append(2, true), [false, false, true]);
        // The pages are there, so these headers complete their commits.
        for index in [0, 2] {
            let (offset, header) = log.header(index, true);
            assert!(log.waits(offset, &header));
        }
    }
}

#[test]
fn every_write_to_a_file_of_another_format_waits() {
    let mut damaged = Log::new();
    damaged.bytes[12] = 1;
    let mut other_salts = Log::new();
    other_salts.bytes.truncate(16);
    other_salts.bytes.extend([8; 8]);
    other_salts
        .bytes
        .extend(checksum(&[0; 8], &other_salts.bytes, false));
    for mut log in [
        Log::with(MAGIC + 2, VERSION, PAGE as u32),
        Log::with(MAGIC, VERSION + 1, PAGE as u32),
        Log::with(MAGIC, VERSION, 256),
        Log::with(MAGIC, VERSION, 600),
        damaged,
        other_salts,
    ] {
        assert_eq!(log.append(0, false), [true; 3], "{:?}", &log.bytes[..32]);
    }
}

#[test]
fn every_write_of_another_pattern_waits() {
    let (offset, header) = Log::new().header(0, false);
    let page = offset + FRAME_HEADER;
    assert!(Log::new().waits(offset + 8, &header));
    assert!(Log::new().waits(offset, &[&header[..], &[1; PAGE]].concat()));
    assert!(Log::new().waits(page, &[1; PAGE]));
    for (at, length, is_forgotten) in [
        (page + 1, 9, false),
        (page, PAGE + 1, false),
        (page, PAGE, true),
    ] {
        let mut log = Log::new();
        assert!(!log.waits(offset, &header));
        if is_forgotten {
            log.frames.forget(1);
        }
        assert!(log.waits(at, &vec![1; length]), "{at} {length}");
    }
    let log = Log::new();
    let only_header = |at, length| (at == 0).then(|| log.bytes[..length].to_vec());
    assert!(begun_by(offset as u64, &log.header(0, true).1, &only_header).is_none());
}
