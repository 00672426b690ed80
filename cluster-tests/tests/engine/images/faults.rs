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
/// Where the line stalls: in the middle of the layer.
const STALL_AFTER: u64 = 700_000;
/// The registry by way of the line.
const LINE: &str = "127.0.0.1:5001";
const NAME: &str = "127.0.0.1:5001/app";

/// Passes connections on to the registry.
struct Line {
    is_armed: Arc<AtomicBool>,
    /// For each stall, what cuts the connection when it is dropped.
    stalls: mpsc::Receiver<mpsc::Sender<()>>,
    listener: TcpListener,
}

impl Line {
    fn start(host: &Host) -> Result<Line> {
        let (tell, stalls) = mpsc::channel();
        let is_armed = Arc::new(AtomicBool::new(false));
        let armed = is_armed.clone();
        // Threads stay in the network of the one that starts them.
        let listener = host.in_network(|| {
            let listener = TcpListener::bind(LINE)?;
            let own = listener.try_clone()?;
            thread::spawn(move || -> io::Result<()> {
                loop {
                    let (client, server) = (own.accept()?.0, TcpStream::connect(REGISTRY)?);
                    for (from, to) in [(client.try_clone()?, server.try_clone()?), (server, client)]
                    {
                        let (armed, tell) = (armed.clone(), tell.clone());
                        thread::spawn(move || pass(&from, &to, &armed, &tell));
                    }
                }
            });
            Ok(listener)
        })?;
        Ok(Line {
            is_armed,
            stalls,
            listener,
        })
    }

    /// Runs `docker VERB` until the line stalls, then `meanwhile`, and cuts it. Tells whether the command has succeeded.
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

impl Drop for Line {
    fn drop(&mut self) {
        use nix::sys::socket;
        // Ends the thread that accepts.
        let _ = socket::shutdown(
            std::os::fd::AsRawFd::as_raw_fd(&self.listener),
            socket::Shutdown::Both,
        );
    }
}

fn pass(
    mut from: &TcpStream,
    mut to: &TcpStream,
    is_armed: &AtomicBool,
    tell: &mpsc::Sender<mpsc::Sender<()>>,
) {
    let passed = io::copy(&mut from.take(STALL_AFTER), &mut to);
    if passed.is_ok_and(|bytes| bytes == STALL_AFTER) && is_armed.swap(false, Ordering::SeqCst) {
        let (stall, over) = mpsc::channel();
        let _ = tell.send(stall);
        let _ = over.recv();
    } else {
        let _ = io::copy(&mut from, &mut to);
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

#[test]
fn pushes_and_pulls_are_killed_and_cut() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    let registry = registry(host, REGISTRY, json!({}))?;
    let line = Line::start(host)?;
    sh(host, &import(LAYER_BYTES, "", NAME))?;

    ensure!(!line.interrupt(host, "push", || host.kill_daemon())?);
    host.start()?;
    emptied(host, "tmp")?;
    refuses(
        host,
        &format!("starling manifest inspect {NAME}"),
        "not found",
    )?;
    ensure!(line.interrupt(host, "push", || Ok(()))?);
    logged(&registry, "PATCH /v2/app/blobs/uploads/")?;

    sh(host, "docker image prune -af")?;
    let killed_while_unpacking = || {
        eventually("files come before the download ends", DEADLINE, || {
            sh(host, "test -s data/images/tmp/layer-*/diff/file")
        })?;
        host.kill_daemon()
    };
    ensure!(!line.interrupt(host, "pull", killed_while_unpacking)?);
    host.start()?;
    assert_eq!(sh(host, "docker images -aq")?, "");
    emptied(host, "blobs/sha256 layers records tmp")?;
    ensure!(line.interrupt(host, "pull", || Ok(()))?);
    logged(&registry, "HTTP/1.1\" 206")?;
    sh(host, "cmp file data/images/layers/*/diff/file")?;
    drop(line);
    cluster.take_down()
}

#[test]
fn a_full_disk_is_named_and_keeps_nothing() -> Result<()> {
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
fn a_file_system_that_overlayfs_cannot_use_is_named() -> Result<()> {
    let cluster = one_host()?;
    let host = cluster.host("m1");
    host.stop_daemon()?;
    sh(
        host,
        "mkdir /run/l /run/u /run/w; mount -t overlay overlay -o lowerdir=/run/l,upperdir=/run/u,workdir=/run/w data",
    )?;
    host.start()?;
    let words = "the data root is on overlayfs";
    says(host, "docker info 2>&1", words)?;
    sh(host, &import(10, "", "app"))?;
    refuses(host, "docker run -d --network none app /file", words)?;
    cluster.take_down()
}
