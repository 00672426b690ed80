//! Both streams of volumes come from other hosts. Each case changes a valid one, and feeds it to its reader.

use super::rig::header;
use super::*;
use crate::mirror::chunk::{HOLE, PAGES};
use crate::mirror::{self, Frame, Receiver, Sender, listing, put};
use rustix::mount::{MountFlags, UnmountFlags};
use std::net::Shutdown;
use std::os::unix::fs::symlink;

const CASES: u64 = 300;
/// The most pages of memory that a case may touch: 64 MiB. Its stream has less than 1 MiB.
const MAX_FAULTS: u64 = 16 << 10;
/// Tags, and the edges of the limits and of the types.
const NUMBERS: [u64; 20] = [
    0,
    1,
    2,
    3,
    4,
    5,
    6,
    7,
    8,
    11,
    63,
    64,
    1024,
    PAGE,
    CHUNK,
    500 << 20,
    1 << 32,
    1 << 43,
    u64::MAX >> 1,
    u64::MAX,
];
/// Names have one length, so that a case can put one in place of another. The first four exist.
const NAMES: [&[u8; 10]; 7] = [
    b"a-symlink_",
    b"b-folder__",
    b"c-table___",
    b"d-link____",
    b"../outside",
    b"../../../x",
    b"nul\0inside",
];

/// A small file system in memory, with `source`, `outside`, and `copy` for each case.
struct Scene(tempfile::TempDir);

impl Scene {
    fn new() -> Scene {
        let scene = Scene(tempfile::tempdir().unwrap());
        rustix::mount::mount(
            "tmpfs",
            scene.0.path(),
            "tmpfs",
            MountFlags::empty(),
            c"size=32m",
        )
        .unwrap();
        for name in ["outside", "source/b-folder__"] {
            fs::create_dir_all(scene.path(name)).unwrap();
            fs::write(scene.path(name).join("c-table___"), name).unwrap();
        }
        symlink(scene.path("outside"), scene.path("source/a-symlink_")).unwrap();
        let table = File::create(scene.path("source/c-table___")).unwrap();
        table.write_all_at(&[1; 100], 0).unwrap();
        table.write_all_at(&[2; 100], CHUNK).unwrap();
        rustix::fs::fsetxattr(table, "trusted.a", b"b", rustix::fs::XattrFlags::empty()).unwrap();
        fs::hard_link(
            scene.path("source/c-table___"),
            scene.path("source/d-link____"),
        )
        .unwrap();
        scene
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn index(&self) -> Index {
        let root = File::open(self.path("source")).unwrap();
        Index::new("data", &root, Basis::None, &|| Ok(())).unwrap()
    }

    /// Runs the cases. Each may write only to the empty directory that it gets.
    fn fuzz(&self, case: impl Fn(&mut Random, &Path) -> io::Result<()>) {
        let copy = self.path("copy");
        // The first line has the time of the root, which `copy` changes.
        let others = || describe(self.0.path()).split_off(1);
        let before = others();
        test_support::fuzz(CASES, |seed| {
            fs::create_dir(&copy).unwrap();
            let faults = page_faults();
            let outcome = case(&mut Random(seed), &copy);
            assert!(page_faults() - faults < MAX_FAULTS);
            remove(&copy).unwrap();
            assert_eq!(others(), before);
            outcome.is_ok()
        });
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(self.0.path(), UnmountFlags::DETACH);
    }
}

/// The pages that this thread has touched for the first time.
fn page_faults() -> u64 {
    let stat = fs::read_to_string("/proc/thread-self/stat").unwrap();
    let mut fields = stat.rsplit(") ").next().unwrap().split(' ');
    fields.nth(7).unwrap().parse().unwrap()
}

/// A valid stream. Most of its bytes are content, so the changes aim at its small numbers and its names.
struct Stream {
    bytes: Vec<u8>,
    numbers: Vec<usize>,
    names: Vec<usize>,
}

impl Stream {
    fn new(bytes: Vec<u8>) -> Stream {
        let find = |length, is_wanted: fn(&[u8]) -> bool| {
            let places = bytes.windows(length).enumerate();
            Vec::from_iter(places.filter(|it| is_wanted(it.1)).map(|it| it.0))
        };
        Stream {
            numbers: find(8, |it| it[..5] == [0; 5] && it[7] != 0),
            names: find(10, |it| NAMES.iter().any(|name| it == *name)),
            bytes,
        }
    }

    fn mutate(&self, random: &mut Random) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        let pick =
            |random: &mut Random, from: &[usize]| from[random.below(from.len() as u64) as usize];
        for _ in 0..random.below(3) {
            let at = pick(random, &self.numbers);
            match random.below(6) {
                0 | 1 if !self.names.is_empty() => {
                    let name = NAMES[random.below(NAMES.len() as u64) as usize];
                    bytes[pick(random, &self.names)..][..name.len()].copy_from_slice(name);
                }
                2 => {
                    let near = (at + random.below(64) as usize).min(bytes.len() - 1);
                    bytes[near] ^= 1 << random.below(8);
                }
                _ => {
                    // The numbers that follow may be zero.
                    let at = (at + 8 * random.below(3) as usize).min(bytes.len() - 8);
                    let number = NUMBERS[random.below(NUMBERS.len() as u64) as usize];
                    bytes[at..at + 8].copy_from_slice(&number.to_be_bytes());
                }
            }
        }
        let ends = [(); 2].map(|()| pick(random, &self.numbers));
        let range = ends[0].min(ends[1])..ends[0].max(ends[1]);
        match random.below(8) {
            0 => drop(bytes.drain(range)),
            1 => drop(bytes.splice(ends[0]..ends[0], bytes[range].to_vec())),
            _ => {}
        }
        bytes
    }
}

/// What an empty standby sends after the kind of its round.
pub(super) fn requests(index: &Index) -> Vec<u8> {
    let (files, mut bytes) = (listing::files(&index.listing).unwrap(), Vec::new());
    let chunks = files
        .iter()
        .flat_map(|file| file.chunks.iter().map(|it| (file.key, it.number)));
    put(&mut bytes, &[chunks.clone().count() as u64], &[]).unwrap();
    for (key, chunk) in chunks {
        let hashes = [HOLE; PAGES];
        wire::Request { key, chunk, hashes }
            .write(&mut bytes)
            .unwrap();
    }
    put(&mut bytes, &[0, wire::COMMITTED], &[]).unwrap();
    bytes
}

pub(super) fn serve(
    kind: Kind,
    index: &Index,
    mut requests: &[u8],
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let indexes = std::slice::from_ref(index);
    wire::send(
        kind,
        &header(index),
        indexes,
        &mut requests,
        out,
        &|| Ok(()),
        &|| Ok(()),
    )
}

pub(super) fn receive(kind: Kind, directory: &Path, stream: &[u8]) -> io::Result<()> {
    std::thread::scope(|scope| {
        let (ours, mut theirs) = UnixStream::pair()?;
        scope.spawn(move || {
            theirs.write_all(stream)?;
            theirs.shutdown(Shutdown::Write)?;
            io::copy(&mut theirs, &mut io::sink())
        });
        let round = receive::Round {
            kind,
            directory,
            volumes: &["data".into()],
            socket: &ours,
            transfer: &Transfer::default(),
            step: &|| Ok(()),
        };
        round.run(&mut None)
    })
}

#[test]
fn the_receiver_of_a_round() {
    let scene = Scene::new();
    let (index, mut whole, mut live) = (scene.index(), Vec::new(), Vec::new());
    serve(Kind::Last, &index, &requests(&index), &mut whole).unwrap();
    fs::write(scene.path("source/b-folder__/c-table___"), "changed").unwrap();
    Frame::Estimate(index.bytes).write(&mut live).unwrap();
    serve(Kind::Live, &index, &requests(&index), &mut live).unwrap();
    let (whole, live) = (Stream::new(whole), Stream::new(live));
    scene.fuzz(|random, copy| {
        if random.below(3) == 0 {
            receive(Kind::Live, copy, &live.mutate(random))?;
            // It patches the files of the first, although it answers other requests.
            let _ = receive(Kind::Last, copy, &whole.mutate(random));
            return Ok(());
        }
        let kind = [Kind::Snapshot, Kind::Last][random.below(2) as usize];
        receive(kind, copy, &whole.mutate(random))?;
        trees::build(copy, &Record::read(copy)?.unwrap(), false).map(drop)
    });
}

#[test]
fn the_primary_of_a_round() {
    let scene = Scene::new();
    let index = scene.index();
    let valid = Stream::new(requests(&index));
    scene.fuzz(|random, _| {
        let kind = [Kind::Snapshot, Kind::Live, Kind::Last][random.below(3) as usize];
        let mut sent = Vec::new();
        let served = serve(kind, &index, &valid.mutate(random), &mut sent);
        assert!(
            !sent
                .windows(15)
                .any(|it| it == b"\0\0\0\0\0\0\0\x07outside")
        );
        served
    });
}

#[test]
fn the_receiver_of_an_older_move() {
    let scene = Scene::new();
    let (root, mut sender) = (File::open(scene.path("source")).unwrap(), Sender::default());
    let passes = [false, true].map(|is_last| {
        let mut stream = Vec::new();
        sender.pass(&root, None, is_last, &mut stream).unwrap();
        fs::write(scene.path("source/d-link____"), "shorter").unwrap();
        (Stream::new(stream), is_last)
    });
    scene.fuzz(|random, copy| {
        let [root, inodes] = ["_data", mirror::INODES].map(|name| {
            fs::create_dir(copy.join(name)).unwrap();
            File::open(copy.join(name)).unwrap()
        });
        let mut receiver = Receiver::new(root, inodes);
        for (valid, is_last) in &passes {
            receiver.pass(
                &mut &valid.mutate(random)[..],
                *is_last,
                &Transfer::default(),
            )?;
        }
        receiver.verify(&|| Ok(()))
    });
}
