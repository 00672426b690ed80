//! A server in a mount namespace of the test's thread, with the test as its leader.

use rustix::process::{Resource, getrlimit, setrlimit};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use test_support::{DEADLINE, poll_pause};
use volume_fs::outbox::{List, Order, Replication};
use volume_fs::{Comparisons, Replica, Server};

const STANDBY: &str = "b";
/// Prints all that copies of a tree must have in common.
pub(crate) const DESCRIBE: &str = include_str!("describe.py");

/// Scripts run in a directory with `content`, `mount` and `standby`.
pub(crate) struct Rig {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) server: Server,
    pub(crate) state: Replication,
    /// How long the answers of the next connection take.
    pub(crate) delay: Duration,
    /// How long its changes take.
    pub(crate) change_delay: Duration,
    pub(crate) replica: Option<Replica>,
    pub(crate) comparisons: Option<Arc<Comparisons>>,
    connection: Option<(UnixStream, JoinHandle<Received>)>,
}

type Received = (Replica, std::io::Result<()>);

pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < DEADLINE, "waited in vain until {what}");
        std::thread::sleep(poll_pause(began.elapsed()));
    }
}

impl Rig {
    /// The script `before` runs before the server starts. The standby is in memory, where its syncs wait for no other test.
    pub(crate) fn new(before: &str) -> Rig {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
        // As the daemon does. Each standby keeps hundreds of files open, and tests may share a process.
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum;
        setrlimit(Resource::Nofile, limit).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let server = Server(directory.path().join("server"));
        let state = Replication {
            members: [STANDBY.into()].into(),
            ..Replication::default()
        };
        let rig = Rig {
            directory,
            server,
            state,
            delay: Duration::ZERO,
            change_delay: Duration::ZERO,
            replica: None,
            comparisons: None,
            connection: None,
        };
        rig.sh(&format!("mount --make-rprivate /; mkdir content standby; mount -t tmpfs none standby; ln -s server/mount mount; {before}"));
        rig.start();
        rig
    }

    pub(crate) fn start(&self) {
        self.server
            .start(
                env!("CARGO_BIN_EXE_starling-volume-fs").as_ref(),
                &self.path("content"),
            )
            .unwrap();
        self.server.exchange(Some(Order::Alone)).unwrap();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(&self.directory);
        command
    }

    pub(crate) fn spawn(&self, script: &str) -> Child {
        self.command(script).spawn().unwrap()
    }

    pub(crate) fn sh(&self, script: &str) -> String {
        let output = self.command(script).output().unwrap();
        assert!(
            output.status.success(),
            "{script}\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).into()
    }

    pub(crate) fn python(&self, directory: &str, program: &str) -> String {
        self.sh(&format!(
            "cd {directory}; /usr/bin/python3 - <<'END'\n{program}\nEND"
        ))
    }

    /// Commits the server's requests until so many standbys are in step.
    pub(crate) fn lists(&mut self, count: usize) {
        until("the list is as expected", || {
            let status = self
                .server
                .exchange(Some(Order::Replicate(self.state.clone())));
            let Some(request) = status.unwrap().unwrap().request else {
                return self.state.list.standbys.len() == count;
            };
            self.state.list = List {
                version: request.version + 1,
                ..request
            };
            false
        });
    }

    pub(crate) fn new_replica(&self) -> Replica {
        Replica::new(self.path("standby/content"), self.path("standby/scratch"))
    }

    pub(crate) fn connect(&mut self) {
        self.server
            .exchange(Some(Order::Replicate(self.state.clone())))
            .unwrap();
        let new = self.new_replica();
        let (mut replica, socket) = (
            self.replica.take().unwrap_or(new),
            crate::waits::delayed(
                self.server.stream(STANDBY).unwrap(),
                self.change_delay,
                self.delay,
            ),
        );
        self.comparisons = Some(replica.comparisons());
        self.connection = Some((
            socket.try_clone().unwrap(),
            std::thread::spawn(move || {
                let received = replica.receive(&socket, None, &mut || Ok(()));
                (replica, received)
            }),
        ));
    }

    /// Unless the standby `resumes`, it must catch up again.
    pub(crate) fn disconnect(&mut self, resumes: bool) -> std::io::Result<()> {
        self.connection
            .as_ref()
            .unwrap()
            .0
            .shutdown(std::net::Shutdown::Both)
            .unwrap();
        self.await_end()
            .inspect(|()| drop(self.replica.take_if(|_| !resumes)))
    }

    pub(crate) fn await_end(&mut self) -> std::io::Result<()> {
        let (_, thread) = self.connection.take().unwrap();
        until("the connection ends", || thread.is_finished());
        let (replica, received) = thread.join().unwrap();
        self.replica = Some(replica);
        received
    }

    /// Checks that the mount, its directory and the standby have the same tree.
    pub(crate) fn assert_equal(&mut self) {
        if let Err(error) = self.server.flush(STANDBY, &mut || Ok(())) {
            panic!("{error}: {:?}", self.disconnect(false));
        }
        let content = self.python("content", DESCRIBE);
        for other in ["mount", "standby/content"] {
            let found = self.python(other, DESCRIBE);
            let difference = content.lines().zip(found.lines()).find(|it| it.0 != it.1);
            assert!(content == found, "{other}: {difference:?}");
        }
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        drop(self.server.stop());
        drop(
            self.command("umount -l standby content/* content outer")
                .output(),
        );
    }
}
