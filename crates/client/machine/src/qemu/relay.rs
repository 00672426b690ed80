//! The common network. Each running machine has one process that passes Ethernet frames between its QEMU and the relays of
//! the other machines. All sockets are in the user's private directories, so no other user can join, as anybody could with
//! QEMU's multicast network.
//!
//! A frame follows its length in 4 bytes, as in QEMU's `stream` backend. A MAC address ends with the number of its machine,
//! which is also the name of the relay's socket, so nothing has to be learned.

use super::remove_if_exists;
use crate::store::Store;
use client::{Error, Result};
use std::collections::HashMap;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// The hidden subcommand of `machine` that runs [`main`].
pub(crate) const VERB: &str = "qemu-relay";
const MAC_PREFIX: [u8; 5] = [0x52, 0x54, 0x00, 0x53, 0x4c];
const LENGTH_BYTES: usize = 4;
/// The size of QEMU's own buffer.
const MAX_FRAME_BYTES: usize = 69_632;
/// The frames that wait for one machine, as many as in a Linux adapter's queue. Further ones are dropped, so that a halted
/// machine delays no other.
const QUEUE_FRAMES: usize = 1000;

/// A frame with its length before it.
type Frame = Vec<u8>;

/// Returns the directory of the relays' sockets. No machine can have its name.
pub(super) fn directory(store: &Store) -> PathBuf {
    store.root.join(".network")
}

/// Returns a machine's MAC address on the common network.
pub(super) fn mac(number: u8) -> String {
    let prefix = MAC_PREFIX.map(|byte| format!("{byte:02x}:")).concat();
    format!("{prefix}{number:02x}")
}

/// Whether a machine's relay is running.
pub(super) fn is_running(store: &Store, number: u8) -> bool {
    net::UnixStream::connect(directory(store).join(number.to_string())).is_ok()
}

/// Starts the relay of the QEMU that listens on `adapter`. It ends with that QEMU.
pub(super) fn start(store: &Store, number: u8, adapter: &Path) -> io::Result<()> {
    let path = directory(store).join(number.to_string());
    disk::create_private_dir(&directory(store))?;
    remove_if_exists(&path)?;
    Command::new(std::env::current_exe()?)
        .arg0("starling")
        .args(["machine", VERB, "--storage-path"])
        .args(store.root.parent())
        .current_dir("/")
        .stdin(OwnedFd::from(net::UnixListener::bind(path)?))
        .stdout(OwnedFd::from(net::UnixStream::connect(adapter)?))
        .stderr(Stdio::null())
        .spawn()
        .map(drop)
}

/// Runs the relay on the sockets that [`start`] passes as standard input and output.
pub(crate) async fn main() -> Result<()> {
    let relay = async {
        let listener = net::UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
        let qemu = net::UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
        let address = listener.local_addr()?;
        let own = address.as_pathname().ok_or(io::ErrorKind::InvalidInput)?;
        // The signals of the user's terminal must not reach it.
        nix::unistd::setsid()?;
        listener.set_nonblocking(true)?;
        qemu.set_nonblocking(true)?;
        let listener = UnixListener::from_std(listener)?;
        serve(UnixStream::from_std(qemu)?, listener, own).await
    };
    relay.await.map_err(Error::file("cannot relay frames"))
}

async fn serve(qemu: UnixStream, listener: UnixListener, own: &Path) -> io::Result<()> {
    let (from_qemu, to_qemu) = qemu.into_split();
    let (inbox, received) = channel(QUEUE_FRAMES);
    tokio::select! {
        ended = distribute(from_qemu, own) => ended,
        ended = write_frames(received, to_qemu) => ended,
        ended = accept(listener, inbox) => ended,
    }
}

async fn accept(listener: UnixListener, inbox: Sender<Frame>) -> io::Result<()> {
    loop {
        let (mut peer, inbox) = (BufReader::new(listener.accept().await?.0), inbox.clone());
        isolation::plain::spawn(async move {
            while let Ok(frame) = read_frame(&mut peer).await
                && inbox.send(frame).await.is_ok()
            {}
        });
    }
}

/// Sends each frame of this machine to the machines that it is for.
async fn distribute(qemu: impl AsyncRead + Unpin, own: &Path) -> io::Result<()> {
    let mut qemu = BufReader::new(qemu);
    let mut peers: HashMap<PathBuf, Sender<Frame>> = HashMap::new();
    loop {
        let frame = read_frame(&mut qemu).await?;
        peers.retain(|_, peer| !peer.is_closed());
        for path in destinations(&frame[LENGTH_BYTES..], own) {
            let peer = peers.entry(path).or_insert_with_key(|path| connect(path));
            let _ = peer.try_send(frame.clone());
        }
    }
}

fn destinations(frame: &[u8], own: &Path) -> Vec<PathBuf> {
    match (frame.strip_prefix(&MAC_PREFIX), own.parent()) {
        (Some([number, ..]), _) => vec![own.with_file_name(number.to_string())],
        // Broadcasts, and the addresses of macvlan networks.
        (None, Some(directory)) => {
            let entries = directory.read_dir().into_iter().flatten().flatten();
            let paths = entries.map(|entry| entry.path());
            paths.filter(|path| path != own).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the queue to another relay. It closes when the connection fails.
fn connect(path: &Path) -> Sender<Frame> {
    let ((queue, frames), path) = (channel(QUEUE_FRAMES), path.to_owned());
    isolation::plain::spawn(
        async move { write_frames(frames, UnixStream::connect(path).await?).await },
    );
    queue
}

async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Frame> {
    let length = from.read_u32().await?;
    if length as usize > MAX_FRAME_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = length.to_be_bytes().to_vec();
    frame.resize(LENGTH_BYTES + length as usize, 0);
    from.read_exact(&mut frame[LENGTH_BYTES..]).await?;
    Ok(frame)
}

async fn write_frames(
    mut frames: Receiver<Frame>,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    while let Some(frame) = frames.recv().await {
        to.write_all(&frame).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::task::JoinHandle;

    const BROADCAST: u8 = 0;

    /// Starts a relay, and returns QEMU's end of it.
    fn machine(directory: &Path, number: u8) -> (UnixStream, JoinHandle<io::Result<()>>) {
        let own = directory.join(number.to_string());
        remove_if_exists(&own).unwrap();
        let listener = UnixListener::bind(&own).unwrap();
        let (ours, its) = UnixStream::pair().unwrap();
        let relay = tokio::spawn(async move { serve(its, listener, &own).await });
        (ours, relay)
    }

    async fn send(qemu: &mut UnixStream, to: u8, mark: u8) {
        let prefix = if to == BROADCAST {
            [0xff; 5]
        } else {
            MAC_PREFIX
        };
        let frame = [&1006_u32.to_be_bytes()[..], &prefix, &[to], &[mark; 1000]].concat();
        qemu.write_all(&frame).await.unwrap();
    }

    async fn mark(qemu: &mut UnixStream) -> u8 {
        read_frame(qemu).await.unwrap().pop().unwrap()
    }

    #[tokio::test]
    async fn frames_reach_their_machines_despite_a_halted_or_restarted_one() {
        let story = async {
            let directory = tempfile::tempdir().unwrap();
            let [(mut a, _), (mut b, relay), (mut c, _)] =
                [1, 2, 3].map(|number| machine(directory.path(), number));
            send(&mut a, 2, 10).await;
            send(&mut a, BROADCAST, 11).await;
            assert_eq!((mark(&mut b).await, mark(&mut b).await), (10, 11));
            assert_eq!(mark(&mut c).await, 11);
            send(&mut c, 1, 12).await;
            assert_eq!(mark(&mut a).await, 12);

            for _ in 0..4 * QUEUE_FRAMES {
                send(&mut a, 3, 13).await;
            }
            send(&mut a, 2, 14).await;
            assert_eq!(mark(&mut b).await, 14);

            drop(b);
            relay.await.unwrap().unwrap_err();
            let (mut b, _) = machine(directory.path(), 2);
            // The old connection loses the first frames.
            tokio::spawn(async move {
                loop {
                    send(&mut a, 2, 15).await;
                }
            });
            assert_eq!(mark(&mut b).await, 15);
        };
        let limit = Duration::from_secs(60);
        tokio::time::timeout(limit, story).await.unwrap();
    }
}
