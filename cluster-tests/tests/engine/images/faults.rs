//! A killed daemon, a connection that stalls and breaks, and full or unsuitable disks.

use std::io::{self, Read};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Host, eventually};
use serde_json::json;

use cluster_tests::hosts::registries::{
    REGISTRY, emptied, import, logged, one_host, refuses, registry, says, sh,
};
use test_support::DEADLINE;

const LAYER_BYTES: usize = 1_200_000;
/// The number of bytes after which the proxy stalls: in the middle of the layer.
const STALL_AFTER: u64 = 700_000;
/// The address of the proxy in front of the registry.
const PROXY: &str = "127.0.0.1:5001";
const NAME: &str = "127.0.0.1:5001/app";

/// Forwards connections to the registry.
struct StallingProxy {
    is_armed: Arc<AtomicBool>,
    /// Yields a handle for each stall. Dropping the handle closes the connection.
    stalls: mpsc::Receiver<mpsc::Sender<()>>,
    listener: TcpListener,
}

impl StallingProxy {
    fn start(host: &Host) -> Result<StallingProxy> {
        let (stall_sender, stalls) = mpsc::channel();
        let is_armed = Arc::new(AtomicBool::new(false));
        let armed = is_armed.clone();
        // Threads inherit the network namespace of the thread that spawns them.
        let listener = host.in_network(|| {
            let listener = TcpListener::bind(PROXY)?;
            let own = listener.try_clone()?;
            thread::spawn(move || -> io::Result<()> {
                loop {
                    let (client, server) = (own.accept()?.0, TcpStream::connect(REGISTRY)?);
                    for (from, to) in [(client.try_clone()?, server.try_clone()?), (server, client)]
                    {
                        let (armed, stall_sender) = (armed.clone(), stall_sender.clone());
                        thread::spawn(move || forward(&from, &to, &armed, &stall_sender));
                    }
                }
            });
            Ok(listener)
        })?;
        Ok(StallingProxy {
            is_armed,
            stalls,
            listener,
        })
    }

    /// Runs `docker VERB` until the proxy stalls, calls `meanwhile`, and closes the connection. Returns whether the
    /// command succeeded.
    fn interrupt(
        &self,
        host: &Host,
        verb: &str,
        meanwhile: impl FnOnce() -> Result<()>,
    ) -> Result<bool> {
        self.is_armed.store(true, Ordering::SeqCst);
        let mut client = host.follow(verb, &["docker", verb, NAME])?;
        let stall = self
            .stalls
            .recv_timeout(DEADLINE)
            .with_context(|| client.output())?;
        meanwhile()?;
        drop(stall);
        let status = client.ended(DEADLINE)?;
        println!("{}", client.output());
        Ok(status.success())
    }
}

impl Drop for StallingProxy {
    fn drop(&mut self) {
        use nix::sys::socket;
        // Stops the accept thread.
        let _ = socket::shutdown(
            std::os::fd::AsRawFd::as_raw_fd(&self.listener),
            socket::Shutdown::Both,
        );
    }
}

fn forward(
    mut from: &TcpStream,
    mut to: &TcpStream,
    is_armed: &AtomicBool,
    stall_sender: &mpsc::Sender<mpsc::Sender<()>>,
) {
    let passed = io::copy(&mut from.take(STALL_AFTER), &mut to);
    if passed.is_ok_and(|bytes| bytes == STALL_AFTER) && is_armed.swap(false, Ordering::SeqCst) {
        let (stall, released) = mpsc::channel();
        let _ = stall_sender.send(stall);
        let _ = released.recv();
    } else {
        let _ = io::copy(&mut from, &mut to);
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

#[test]
fn pushes_and_pulls_recover_from_interruptions() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let registry = registry(host, REGISTRY, json!({}))?;
    let proxy = StallingProxy::start(host)?;
    sh(host, &import(LAYER_BYTES, "", NAME))?;

    ensure!(!proxy.interrupt(host, "push", || host.kill_daemon())?);
    host.start()?;
    emptied(host, "tmp")?;
    refuses(
        host,
        &format!("starling manifest inspect {NAME}"),
        "not found",
    )?;
    ensure!(proxy.interrupt(host, "push", || Ok(()))?);
    logged(&registry, "PATCH /v2/app/blobs/uploads/")?;

    sh(host, "docker image prune -af")?;
    let killed_while_unpacking = || {
        eventually(
            "files are unpacked before the download ends",
            DEADLINE,
            || sh(host, "test -s data/images/tmp/layer-*/diff/file"),
        )?;
        host.kill_daemon()
    };
    ensure!(!proxy.interrupt(host, "pull", killed_while_unpacking)?);
    host.start()?;
    assert_eq!(sh(host, "docker images -aq")?, "");
    emptied(host, "blobs/sha256 layers records tmp")?;
    ensure!(proxy.interrupt(host, "pull", || Ok(()))?);
    logged(&registry, "HTTP/1.1\" 206")?;
    sh(host, "cmp file data/images/layers/*/diff/file")?;
    drop(proxy);
    cluster.take_down()
}

#[test]
fn a_full_disk_is_reported_and_leaves_no_partial_image() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let _registry = registry(host, REGISTRY, json!({}))?;
    sh(host, &import(LAYER_BYTES, "", "$R/app"))?;
    sh(host, "docker push $R/app; docker save -o app.tar $R/app")?;
    host.stop_daemon()?;
    sh(host, "mount -t tmpfs -o size=2m tmpfs data/images")?;
    host.start()?;
    for command in ["docker pull $R/app", "docker load -i app.tar"] {
        refuses(
            host,
            command,
            "No space left on device (os error 28); make room",
        )?;
        emptied(host, "blobs/sha256 layers records tmp")?;
    }
    says(
        host,
        "mount -o remount,size=8m data/images; docker pull $R/app",
        "Downloaded newer image",
    )?;
    cluster.take_down()
}

#[test]
fn a_file_system_that_overlayfs_cannot_use_is_reported() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    host.stop_daemon()?;
    sh(
        host,
        "mkdir /run/l /run/u /run/w; mount -t overlay overlay -o lowerdir=/run/l,upperdir=/run/u,workdir=/run/w data",
    )?;
    host.start()?;
    let expected = "the data root is on overlayfs";
    says(host, "docker info 2>&1", expected)?;
    sh(host, &import(10, "", "app"))?;
    refuses(host, "docker run -d --network none app /file", expected)?;
    cluster.take_down()
}
