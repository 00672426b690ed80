//! Volumes that containers reach through a server of `volume_fs`, which streams their changes to synchronous standbys, and
//! tracks them for backups.
//!
//! ```text
//! <data root>/volumes/<name>/served     an empty file: a standby may count as in step, so nothing may pass the server
//! <exec root>/volumes/<name>/<inode>/   the server of the content with that inode
//!     tracked                           an empty file: it stays without users, because backups rely on its record
//! ```
//! Either all users of a volume go through its server or none does, because the two ways share neither caches nor locks. A
//! server belongs to one name and one content, so it gets no order once the volume is retired or replaced. While a volume has a
//! server, `_data` is read-only ([`Server::cover`]).

mod health;
mod tracking;

pub use health::DiskWatches;

use super::{Entry, Store, io_error, lock};
use crate::VolumeError;
use crate::config::VolumeMount;
use crate::engine::Engine;
use crate::record::ContainerRecord;
use futures_util::future::BoxFuture;
use model::volume::standby::{InStep, Serve, Served};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use volume_fs::outbox::{List, Order, Replication};
use volume_fs::{Server, Status};

pub(crate) const SERVED: &str = "served";
/// The directory of all servers, in the exec root.
const SERVERS: &str = "volumes";
const TRACKED: &str = "tracked";
const STARTED_WITHOUT: &str = "its containers were started without sync: stop all of them at once, for example by scaling their services to 0";
const REMAPPED: &str = "sync does not work with userns-remap: remove one of the two";

/// The servers of this host.
pub(crate) struct Servers {
    directory: PathBuf,
    /// For each volume that lacks a server, the reason. The lock is also held while a server starts, ends, or gets its marker
    /// or cover. It is taken after the volume's `busy` and the index.
    obstacles: Mutex<Obstacles>,
    /// The last status of each volume's server.
    statuses: Mutex<BTreeMap<String, Status>>,
    /// The bytes of each served volume at its last round.
    sizes: Mutex<BTreeMap<String, u64>>,
    /// The volumes in which a backup has found changes that their servers had not seen.
    untracked: Mutex<BTreeSet<String>>,
}

/// How the next user of a volume wants to reach it. If the volume has users already, the next one reaches it as they do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// The daemon itself works with or without a server.
    Any,
    Directory,
    /// A server that awaits the leader's order.
    Standbys,
    /// A server that needs no order.
    Tracking,
}

/// A server's part in output commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Joined {
    /// See [`Status::gate`].
    Gate(u64),
    /// It is of 0.7.0.
    TooOld,
    Ended,
}

type Obstacles = BTreeMap<String, String>;

impl Servers {
    pub(crate) fn new(exec_root: &Path) -> Servers {
        let directory = exec_root.join(SERVERS);
        // This removes the directories of servers that are not mounted. An exec root on a disk keeps them through a reboot, and
        // what is written there would reach no volume.
        for server in entries(&directory)
            .flat_map(|it| entries(&it.path()))
            .map(|it| Server(it.path()))
        {
            if matches!(rooted::is_mount_point(&server.mountpoint()), Ok(false))
                && let Err(error) = server.stop()
            {
                tracing::warn!(%error, "cannot remove the directory of a volume's former server");
            }
        }
        Servers {
            directory,
            obstacles: Mutex::default(),
            statuses: Mutex::default(),
            sizes: Mutex::default(),
            untracked: Mutex::default(),
        }
    }

    /// The volumes whose running servers are too old for this daemon, sorted. This blocks, and changes nothing.
    pub(crate) fn unsupported(exec_root: &Path) -> io::Result<Vec<String>> {
        let failed = |path: &Path, error: io::Error| {
            io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        };
        // A running daemon may remove a directory meanwhile.
        let list = |directory: &Path| match fs::read_dir(directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            listed => (listed.and_then(Iterator::collect::<io::Result<Vec<_>>>))
                .map_err(|error| failed(directory, error)),
        };
        let mut names = BTreeSet::new();
        for volume in list(&exec_root.join(SERVERS))? {
            for server in list(&volume.path())?.iter().map(|it| Server(it.path())) {
                if (server.is_unsupported()).map_err(|error| failed(&server.0, error))? {
                    names.insert(volume.file_name().to_string_lossy().into_owned());
                }
            }
        }
        Ok(Vec::from_iter(names))
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

fn order_of(
    Serve {
        policy,
        members,
        incomplete,
        list,
        ..
    }: &Serve,
) -> Order {
    let ids = |all: &[model::StandbyId]| all.iter().map(ToString::to_string).collect();
    match policy.is_sync {
        false => Order::Alone,
        true => Order::Replicate(Replication {
            each_write: policy.each_write,
            needs_standby: policy.needs_standby,
            members: ids(members),
            incomplete: ids(incomplete),
            list: List {
                term: list.term.clone(),
                version: list.version,
                server: list.server.clone(),
                standbys: ids(&list.standbys),
            },
        }),
    }
}

impl Store {
    fn marker(&self, name: &str) -> PathBuf {
        self.paths.volumes().join(name).join(SERVED)
    }

    fn data_of(&self, name: &str) -> PathBuf {
        self.paths.volumes().join(name).join("_data")
    }

    /// Makes a volume's directory read-only, if it has a server.
    fn cover(&self, name: &str) -> io::Result<()> {
        let _turn = lock(&self.servers.obstacles);
        self.server_of(name)
            .map_or(Ok(()), |it| it.cover(&self.data_of(name)))
    }

    /// Removes a volume's cover, so that the caller can rename the volume's directory or `_data`. No cover is added until the
    /// result is dropped.
    pub(super) fn uncover(&self, name: &str) -> io::Result<Option<MutexGuard<'_, Obstacles>>> {
        let Some(server) = self.server_of(name) else {
            return Ok(None);
        };
        let turn = lock(&self.servers.obstacles);
        server.uncover(&self.data_of(name)).map(|()| Some(turn))
    }

    /// Whether anything but a cover is mounted on a volume's `_data`.
    pub(super) fn has_foreign_mount(&self, name: &str) -> io::Result<bool> {
        let data = self.data_of(name);
        match self.server_of(name) {
            Some(server) if server.covers(&data)? => {
                Ok(data.metadata()?.dev() != self.directory(name)?.metadata()?.dev())
            }
            _ => rooted::is_mount_point(&data),
        }
    }

    /// The server that a volume has or would have.
    fn server_for(&self, name: &str) -> io::Result<Server> {
        let inode = self.directory(name)?.join("_data").metadata()?.ino();
        Ok(Server(
            self.servers.directory.join(name).join(inode.to_string()),
        ))
    }

    /// A volume's server, if it has one. This does not touch the content of a volume without a server, which may be a share
    /// that hangs.
    pub(crate) fn server_of(&self, name: &str) -> Option<Server> {
        // If the listing fails, as it does without a free descriptor, the server's own directory decides.
        match fs::read_dir(self.servers.directory.join(name)).map(|mut it| it.next()) {
            Ok(None) => return None,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Ok(Some(_)) | Err(_) => {}
        }
        let is_absent = |server: &Server| matches!(disk::exists(&server.0), Ok(false));
        self.server_for(name).ok().filter(|it| !is_absent(it))
    }

    /// The volumes that have, or have had, a server.
    pub(crate) fn served_names(&self) -> impl Iterator<Item = String> + use<> {
        entries(&self.servers.directory).flat_map(|it| it.file_name().into_string())
    }

    /// What a volume's server has joined. It is asked, unless it has last reported the gate `expected`.
    pub(crate) fn gate_of_server(&self, name: &str, expected: u64) -> io::Result<Joined> {
        let last = lock(&self.servers.statuses)
            .get(name)
            .and_then(|it| it.gate);
        let status = match self.server_of(name) {
            Some(_) if last == Some(expected) => return Ok(Joined::Gate(expected)),
            Some(server) => server.exchange(None)?,
            None => None,
        };
        Ok(status.map_or(Joined::Ended, |it| {
            it.gate.map_or(Joined::TooOld, Joined::Gate)
        }))
    }

    /// See [`volume_fs::Progress::leave`].
    pub(crate) fn leave_streams(&self) {
        self.standbys.applied.leave();
    }

    /// A volume's server, if the marker ensures that it sees all writes from now on. Otherwise the error says why there is
    /// none.
    pub(crate) fn marked_server(&self, name: &str) -> io::Result<Server> {
        let obstacles = lock(&self.servers.obstacles);
        let is_marked = disk::exists(&self.marker(name))?;
        let server = self.server_of(name).filter(|_| is_marked);
        let why = obstacles
            .get(name)
            .map_or("it has no server yet", String::as_str);
        server.ok_or_else(|| io::Error::other(format!("volume {name}: {why}")))
    }

    /// The size that a round reports for a served volume. Measuring visits every file, so while the service `is_down`, the
    /// previous round's size is used.
    pub(crate) fn size_for_round(&self, name: &str, is_down: bool) -> u64 {
        let known = lock(&self.servers.sizes).get(name).copied();
        let size = known
            .filter(|_| is_down)
            .unwrap_or_else(|| crate::contents::size_below(&self.data_of(name)));
        lock(&self.servers.sizes).insert(name.into(), size);
        size
    }

    /// Starts or ends a volume's server as needed, and returns the directory for its next user. The caller holds `busy`.
    pub(super) fn content(&self, entry: &Entry, need: Need) -> io::Result<PathBuf> {
        let is_wanted = matches!(need, Need::Standbys | Need::Tracking);
        let (name, direct) = (&entry.volume.name, entry.volume.mountpoint.clone());
        let is_concerned = || {
            io::Result::Ok(
                is_wanted || self.server_of(name).is_some() || self.marker(name).try_exists()?,
            )
        };
        if !entry.volume.options.is_empty() || !is_concerned()? {
            return Ok(direct);
        }
        let _turn = lock(&self.servers.obstacles);
        let (server, is_idle) = (
            self.server_for(name)?,
            !entry.is_in_use() && !entry.has_uploads(),
        );
        let is_marked = self.marker(name).try_exists()?;
        let is_needed = is_marked || (is_wanted && is_idle);
        let is_kept = need == Need::Any && !is_marked && server.0.join(TRACKED).try_exists()?;
        let given = || {
            if need == Need::Tracking {
                File::create(server.0.join(TRACKED))?;
            }
            Ok(server.mountpoint())
        };
        if server.0.try_exists()? {
            match server.exchange(None)? {
                Some(status)
                    if !is_idle
                        || is_kept
                        || (is_needed && status.version == env!("CARGO_PKG_VERSION")) =>
                {
                    return given();
                }
                None if entry.is_in_use() => {
                    return Err(io::Error::other(
                        "the volume's server has ended, and its containers are being stopped: try again",
                    ));
                }
                _ => server.uncover(&direct).and_then(|()| server.stop())?,
            }
        }
        if !is_needed {
            return Ok(direct);
        }
        disk::create_private_dir(&self.servers.directory.join(name))?;
        lock(&self.servers.statuses).remove(name);
        server.start(Path::new("/proc/self/exe"), &direct)?;
        self.note_change();
        // The server need not wait for the leader's order, because without the marker no standby counts as in step.
        if need == Need::Tracking && !is_marked {
            server.exchange(Some(Order::Alone))?;
        }
        server.cover(&direct).and_then(|()| given())
    }

    /// As [`Store::content`], for a container's mount.
    pub(super) fn content_for(
        &self,
        entry: &Entry,
        mount: &VolumeMount,
    ) -> Result<PathBuf, VolumeError> {
        let (name, direct) = (&mount.name, &entry.volume.mountpoint);
        let need = match mount {
            VolumeMount { served: true, .. } => Need::Standbys,
            VolumeMount { tracked: true, .. } => Need::Tracking,
            _ => Need::Directory,
        };
        let content = self.content(entry, need).map_err(io_error(direct))?;
        if mount.needs_server && content == *direct && entry.volume.options.is_empty() {
            let why = if mount.served {
                STARTED_WITHOUT
            } else {
                REMAPPED
            };
            return Err(VolumeError::Invalid(format!(
                "volume {name} has alone=wait, but {why}"
            )));
        }
        Ok(content)
    }

    fn set_marker(&self, name: &str, is_set: bool) -> io::Result<()> {
        let (_turn, marker) = (lock(&self.servers.obstacles), self.marker(name));
        match (marker.try_exists()?, is_set) {
            (true, false) => fs::remove_file(&marker),
            (false, true) if self.server_of(name).is_some() => {
                File::create(&marker)?;
                disk::sync_parent(&marker).or_else(|error| fs::remove_file(&marker).and(Err(error)))
            }
            (false, true) => Err(io::Error::other(STARTED_WITHOUT)),
            _ => Ok(()),
        }
    }

    /// Ends the servers of content that the volume no longer has, as after an import or a removal.
    fn end_former(&self, name: &str) -> io::Result<()> {
        let (_turn, directory) = (
            lock(&self.servers.obstacles),
            self.servers.directory.join(name),
        );
        let present = match self.server_for(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            found => Some(found?),
        };
        let all = entries(&directory).map(|it| Server(it.path()));
        all.filter(|it| Some(it) != present.as_ref())
            .try_for_each(|it| it.stop())?;
        // The directory is removed only if it is empty, so it stays while the volume has a server.
        let _ = fs::remove_dir(directory);
        Ok(())
    }

    /// The volumes whose directories a container binds by their paths, for writing.
    fn bound_by(&self, record: &ContainerRecord) -> Vec<String> {
        let (config, volumes) = (&record.config, self.paths.volumes());
        let writable = config.mounts.iter().filter(|it| !it.read_only);
        Vec::from_iter(writable.filter_map(|mount| config.bound_volume(mount, &volumes)))
    }

    /// Refuses a container whose bind mounts would let it write to a volume without going through the server.
    pub(crate) fn check_binds(&self, record: &ContainerRecord) -> Result<(), VolumeError> {
        for name in self.bound_by(record) {
            let marker = self.marker(&name);
            if disk::exists(&marker).map_err(io_error(&marker))? {
                return Err(VolumeError::Invalid(format!(
                    "the standbys of volume {name} would miss writes to its directory: mount it by its name"
                )));
            }
        }
        Ok(())
    }
}

impl Engine {
    /// Starts the servers that the volumes need, and passes each its order. Kills the containers of a server that has ended.
    pub fn tend_servers(&self, orders: Vec<Serve>) -> BoxFuture<'static, Vec<Served>> {
        let engine = self.clone();
        let work = move || {
            let store = &engine.0.volumes;
            let running = store.served_names();
            let (mut served, mut obstacles) = (Vec::new(), BTreeMap::new());
            for name in
                BTreeSet::from_iter(running.chain(orders.iter().map(|it| it.volume.clone())))
            {
                let order = orders.iter().find(|it| it.volume == name);
                if let Err(error) = engine.provide_server(&name, order.map(|it| it.policy.is_sync))
                {
                    obstacles.insert(name.clone(), error.to_string());
                }
                served.extend(engine.order_server(name, order));
            }
            *lock(&store.servers.obstacles) = obstacles;
            lock(&store.servers.statuses)
                .retain(|name, _| served.iter().any(|it| it.volume == *name));
            engine.review_gates(&orders);
            for it in &mut served {
                // An empty text would say that output commit is on.
                let reason = engine.wait_reason(&it.volume);
                it.wait_reason = reason.unwrap_or_else(|| "it has no order yet".into());
            }
            lock(&store.servers.sizes).retain(|name, _| served.iter().any(|it| it.volume == *name));
            served
        };
        Box::pin(async move {
            isolation::plain::spawn_blocking(work)
                .await
                .unwrap_or_default()
        })
    }

    fn provide_server(&self, name: &str, is_sync: Option<bool>) -> io::Result<()> {
        let store = &self.0.volumes;
        store.end_former(name)?;
        // A server lacks its cover if a daemon was killed just after starting it, or if a rename of the volume has failed.
        store.cover(name)?;
        let entry = lock(&store.index).entries.get(name).cloned();
        let Some((entry, is_sync)) = entry.zip(is_sync) else {
            return Ok(());
        };
        if is_sync && !store.marker(name).try_exists()? {
            store.check_filled(name)?;
            if self.defaults().remap.is_some() {
                return Err(io::Error::other(REMAPPED));
            }
            if self.is_bound_by_path(name) {
                return Err(io::Error::other(
                    "a container binds its directory: mount it by its name",
                ));
            }
        }
        // This must not wait for `busy`, because the holder may be waiting for the server, which is waiting for its order.
        if let Ok(_busy) = entry.busy.try_lock()
            && !entry.is_in_use()
        {
            store.content(&entry, if is_sync { Need::Standbys } else { Need::Any })?;
        }
        store.set_marker(name, is_sync)
    }

    /// Whether a running container writes to a volume's directory through a bind.
    fn is_bound_by_path(&self, name: &str) -> bool {
        let writers = self.writers_of(&[name.into()]);
        let mut bound = writers
            .iter()
            .flat_map(|it| self.0.volumes.bound_by(&it.record()));
        bound.any(|bound| bound == name)
    }

    fn order_server(&self, volume: String, order: Option<&Serve>) -> Option<Served> {
        let store = &self.0.volumes;
        let entry = lock(&store.index).entries.get(&volume).cloned()?;
        // The users are read first. A server that is only starting does not answer either, but has no users yet, so none is
        // killed by mistake.
        let users = lock(&entry.mounted_for).clone();
        let status = store.server_of(&volume)?.exchange(order.map(order_of));
        if matches!(status, Ok(None)) {
            lock(&store.servers.statuses).remove(&volume);
            self.kill_users(&volume, &users);
        }
        let status = status.ok().flatten();
        lock(&store.servers.statuses).extend(status.clone().map(|it| (volume.clone(), it)));
        let request = status.and_then(|it| it.request).map(
            |List {
                 term,
                 version,
                 server,
                 standbys,
             }| {
                InStep {
                    term,
                    version,
                    server,
                    standbys: standbys.into_iter().map(Into::into).collect(),
                }
            },
        );
        Some(Served {
            volume,
            request,
            wait_reason: String::new(),
        })
    }

    fn kill_users(&self, volume: &str, users: &BTreeSet<String>) {
        for container in users.iter().filter_map(|id| self.0.get(id)) {
            tracing::error!(
                volume,
                container = container.id,
                "a volume's server has ended, so its container is killed"
            );
            let engine = self.clone();
            isolation::plain::spawn(async move { engine.kill_as_failed(&container).await.is_ok() });
        }
    }

    /// Ends the servers for which a container that does not die may be waiting. If the container only reads a volume, its
    /// server is ended only if it is stalled. This blocks.
    pub(crate) fn abort_servers(&self, container: &crate::container::Container) {
        let written = self.written_by(container);
        for name in container.volume_names() {
            let is_stalled =
                |server: &Server| !matches!(server.exchange(None), Ok(Some(it)) if !it.is_stalled);
            self.0
                .volumes
                .server_of(&name)
                .filter(|it| written.contains(&name) || is_stalled(it))
                .inspect(Server::abort);
        }
    }

    /// Ends the servers and their containers, for a host that has left its swarm. Servers that only track writes stay. This
    /// blocks.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn end_servers(&self) -> io::Result<()> {
        let store = &self.0.volumes;
        let mut served = lock(&store.index).entries.clone();
        let mut marked = BTreeSet::new();
        for name in served.keys() {
            marked.extend(disk::exists(&store.marker(name))?.then(|| name.clone()));
            store.set_marker(name, false)?;
        }
        // The lock keeps servers from starting meanwhile, as restart policies make them do at a daemon's start.
        let turn = lock(&store.servers.obstacles);
        let stays = |name: &String| {
            let server = store.server_of(name).filter(|_| !marked.contains(name));
            server.is_some_and(|server| {
                matches!(disk::exists(&server.0.join(TRACKED)), Ok(true))
                    && matches!(server.exchange(Some(Order::Alone)), Ok(Some(_)))
            })
        };
        let kept = BTreeSet::from_iter(store.served_names().filter(stays));
        served.retain(|name, _| !kept.contains(name) && store.server_of(name).is_some());
        for name in served.keys() {
            store.server_for(name)?.uncover(&store.data_of(name))?;
        }
        entries(&store.servers.directory)
            .filter(|it| !kept.contains(&*it.file_name().to_string_lossy()))
            .flat_map(|it| entries(&it.path()))
            .try_for_each(|it| Server(it.path()).stop())?;
        drop(turn);
        lock(&store.servers.statuses).clear();
        for (name, entry) in served {
            let users = lock(&entry.mounted_for).clone();
            self.kill_users(&name, &users);
        }
        self.review_gates(&[]);
        Ok(())
    }

    /// Where programs of the host must write to a volume, if that is not its directory.
    pub fn served_at(&self, name: &str) -> Option<PathBuf> {
        Some(self.0.volumes.server_of(name)?.mountpoint())
    }
}
