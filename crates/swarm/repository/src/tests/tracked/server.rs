//! Changes a volume, and answers for its server what has changed.

use super::*;
use std::collections::{BTreeSet, VecDeque};
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::UnixListener;
use volume_fs::changes::{Changes, WHOLE};

pub(super) type Change = fn(&mut Volume) -> &mut Volume;

#[derive(Default)]
pub(super) struct Volume {
    root: PathBuf,
    server: u64,
    generation: u64,
    /// The generation, the inode and the written blocks of each change.
    log: Vec<(u64, u64, Range<u64>)>,
    writes: u64,
    /// Each of these follows one answer, so it happens during the pass that has asked.
    pub(super) meanwhile: VecDeque<Change>,
    pub(super) answers: usize,
}

impl Volume {
    pub(super) fn serve(root: &Path, server: &Server) -> Arc<Mutex<Volume>> {
        let listener = UnixListener::bind(server.0.join("socket")).unwrap();
        let volume = Arc::new(Mutex::new(Volume {
            root: root.to_owned(),
            ..Volume::default()
        }));
        let shared = volume.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().map(|it| it.unwrap()) {
                let line = BufReader::new(&socket).lines().next().unwrap().unwrap();
                let call: BTreeMap<String, Option<Mark>> = serde_json::from_str(&line).unwrap();
                let mut volume = shared.lock().unwrap();
                let changes = volume.changes(call["Changes"]);
                volume.answers += 1;
                if let Some(change) = volume.meanwhile.pop_front() {
                    change(&mut volume);
                }
                serde_json::to_writer(&socket, &changes).unwrap();
            }
        });
        volume
    }

    fn mark(&self, generation: u64) -> Mark {
        let mark = serde_json::json!({"server": self.server, "generation": generation});
        serde_json::from_value(mark).unwrap()
    }

    pub(super) fn changes(&mut self, since: Option<Mark>) -> Changes {
        let since = (0..self.generation).find(|it| Some(self.mark(*it)) == since);
        let newer = || (self.log.iter()).filter(|it| since.is_some_and(|since| it.0 > since));
        let blocks = |inode| {
            newer()
                .filter(move |it| it.1 == inode)
                .map(|it| it.2.clone())
        };
        let written = newer().filter(|it| !it.2.is_empty());
        let changes = Changes {
            mark: self.mark(self.generation),
            files: since.map(|_| written.map(|it| (it.1, blocks(it.1).collect())).collect()),
            touched: newer().map(|it| it.1).collect::<BTreeSet<_>>(),
        };
        self.generation += 1;
        changes
    }

    pub(super) fn restart(&mut self) -> &mut Self {
        self.server += 1;
        self
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    fn inode(&self, name: &str) -> u64 {
        self.path(name).symlink_metadata().unwrap().ino()
    }

    fn open(&self, name: &str) -> File {
        File::options().write(true).open(self.path(name)).unwrap()
    }

    /// Notes that these blocks of a file are written.
    pub(super) fn note(&mut self, name: &str, blocks: Range<u64>) -> &mut Self {
        self.log.push((self.generation, self.inode(name), blocks));
        self.touch_above(name)
    }

    fn touch_above(&mut self, name: &str) -> &mut Self {
        for directory in Path::new(name).ancestors().skip(1) {
            let inode = self.inode(directory.to_str().unwrap());
            self.log.push((self.generation, inode, 0..0));
        }
        self
    }

    /// Makes a change that leaves all blocks as they are.
    pub(super) fn alter(&mut self, name: &str, change: impl FnOnce(&Path)) -> &mut Self {
        change(&self.path(name));
        self.note(name, 0..0)
    }

    /// Makes a change of which the server knows nothing.
    pub(super) fn bypass(&mut self, change: Change) -> &mut Self {
        let known = self.log.len();
        change(self).log.truncate(known);
        self
    }

    /// Writes to `dir/file` through a second name that is gone afterwards. The server does not know the first one.
    pub(super) fn write_by_another_name(&mut self) -> &mut Self {
        fs::hard_link(self.path("dir/file"), self.path("second")).unwrap();
        self.write("second", 0, 9).remove("second")
    }

    pub(super) fn make_directory(&mut self, name: &str) -> &mut Self {
        self.alter(name, |it| fs::create_dir(it).unwrap())
    }

    pub(super) fn create(&mut self, name: &str, size: u64) -> &mut Self {
        File::create_new(self.path(name)).unwrap();
        self.note(name, WHOLE).write(name, 0, size)
    }

    /// Writes bytes that no earlier write had.
    pub(super) fn write(&mut self, name: &str, offset: u64, length: u64) -> &mut Self {
        self.writes += 1;
        self.put(name, offset, &noise(self.writes, length as usize))
    }

    pub(super) fn put(&mut self, name: &str, offset: u64, bytes: &[u8]) -> &mut Self {
        let (file, end) = (self.open(name), offset + bytes.len() as u64);
        let size = file.metadata().unwrap().len();
        file.write_all_at(bytes, offset).unwrap();
        match end > size {
            true => self.note(name, size.min(offset) / BLOCK..WHOLE.end),
            false => self.note(name, offset / BLOCK..end.div_ceil(BLOCK)),
        }
    }

    pub(super) fn resize(&mut self, name: &str, size: u64) -> &mut Self {
        let file = self.open(name);
        let kept = file.metadata().unwrap().len().min(size);
        file.set_len(size).unwrap();
        self.note(name, kept / BLOCK..WHOLE.end)
    }

    pub(super) fn punch(&mut self, name: &str, block: u64) -> &mut Self {
        use rustix::fs::{FallocateFlags, fallocate};
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        fallocate(self.open(name), flags, block * BLOCK, BLOCK).unwrap();
        self.note(name, block..block + 1)
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> &mut Self {
        fs::rename(self.path(from), self.path(to)).unwrap();
        self.touch_above(from).touch_above(to)
    }

    pub(super) fn link(&mut self, from: &str, to: &str) -> &mut Self {
        fs::hard_link(self.path(from), self.path(to)).unwrap();
        self.note(from, 0..0).touch_above(to)
    }

    pub(super) fn remove(&mut self, name: &str) -> &mut Self {
        let path = self.note(name, 0..0).path(name);
        fs::remove_file(&path)
            .or_else(|_| fs::remove_dir_all(&path))
            .unwrap();
        self
    }
}
