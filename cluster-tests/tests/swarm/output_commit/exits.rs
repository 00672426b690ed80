//! The test for a forgotten exit: a member writes a word that cannot reach the standby, and tells it in every way.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::REPOSITORY;
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::{Host, Story, eventually};
use nix::sys::signal::Signal;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, setsockopt, socket, sockopt,
};
use test_support::DEADLINE;

use super::{Shop, container, get};

/// How each word begins. No file or command has this text.
const WORD: &str = "secret-";
/// The time in which an open exit would show the word.
const GRACE: Duration = Duration::from_millis(1500);

/// `db` writes a word once `/write` exists, and tells it once `/tell` does. It passes it to `web` in capitals, and ends `last`.
const FILE: &str = r#"
x-common: &common
  image: busybox
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}, restart_policy: {delay: 1h}}
services:
  web:
    <<: *common
    ports: ["8080:80", "8081:81"]
    command: sh -c 'mkdir /w; httpd -h /w; while :; do nc -l -p 9 | tr A-Z a-z | tee -a /w/word; done'
  last: {<<: *common, command: sh -c 'nc -l -p 9 >/dev/null; exit 7'}
  db:
    <<: *common
    volumes: ["data:/data"]
    healthcheck: {test: "cat /data/word 2>/dev/null; true", interval: 200ms, timeout: 5s, retries: 3}
    command:
      - sh
      - -c
      - |
        httpd -h /data
        while sleep .02; do
          if rm /write 2>/dev/null; then
            word=sec$$(echo ret)-$$RANDOM; echo $$word >/data/word; sync /data/word; touch /written
          fi
          rm /tell 2>/dev/null || continue
          echo log.$$word; echo error.$$word >&2; touch /name.$$word; sh -c 'sleep 1d; :' top.$$word &
          echo member.$$word | tr a-z A-Z | nc web 9 &
          echo | nc last 9 2>/dev/null &
          echo tcp.$$word | nc OUTSIDE 7000 &
          nslookup udp.$$word.test OUTSIDE >/dev/null 2>&1 &
          nslookup resolver.$$word.test >/dev/null 2>&1 &
          ping -c 1 -p 5a OUTSIDE >/dev/null &
          arping -c 1 -I eth0 10.0.0.1 2>/packets; touch /told
        done
volumes: {data: {}}
"#;

/// Opens two sockets as a 32-bit C library does. -1 is EPERM.
#[cfg(target_arch = "x86_64")]
const SOCKETCALL: &str = r#"
#include <stdio.h>
static int arguments[3] = {0, 2, 0};
static int open_socket(int family) {
    int result;
    arguments[0] = family;
    __asm__ volatile("int $0x80" : "=a"(result) : "a"(102), "b"(1), "c"(arguments) : "memory", "r8", "r9", "r10", "r11");
    return result;
}
int main(void) { printf("inet %d, packet %d\n", open_socket(2) > 0, open_socket(17)); }
"#;

/// The routes about a running container that the test asks, or that show what these do.
const ASKED: &str = "container.inspect container.logs container.top container.diff container.export container.stat \
    container.copy_out container.attach container.attach_ws container.forward exec.start exec.inspect container.wait";
/// Those whose answers have no text of its processes or files.
const SILENT: &str = "container.list container.create container.prune container.stats container.copy_in container.resize \
    container.exec container.update container.start container.stop container.restart container.kill container.pause \
    container.unpause container.rename container.take_over container.remove_checkpoint container.remove exec.resize";

#[test]
fn each_route_about_a_container_is_reviewed() -> Result<()> {
    let table = fs::read_to_string(format!("{REPOSITORY}/crates/api/src/router/table.rs"))?;
    let routes = regex::Regex::new(r#""/(?:containers|exec)/[^"]*" +"([a-z_.]+)""#)?;
    let found = BTreeSet::from_iter(
        routes
            .captures_iter(&table)
            .map(|it| it.extract::<1>().1[0]),
    );
    let reviewed = BTreeSet::from_iter(ASKED.split_whitespace().chain(SILENT.split_whitespace()));
    ensure!(found == reviewed, "{:?}", &found ^ &reviewed);
    Ok(())
}

/// All packets on all devices of a host, among them its ends of the containers' links.
struct Capture(OwnedFd, Vec<u8>);

impl Capture {
    fn on(host: &Host) -> Result<Capture> {
        let open = || {
            Ok(socket(
                AddressFamily::Packet,
                SockType::Raw,
                SockFlag::SOCK_CLOEXEC,
                SockProtocol::EthAll,
            )?)
        };
        let socket = host.in_network(open)?;
        setsockopt(&socket, sockopt::RcvBufForce, &(256 << 20))?;
        Ok(Capture(socket, Vec::new()))
    }

    /// What has passed so far. The dot of a name in a DNS query is a length.
    fn text(&mut self) -> String {
        let mut packet = vec![0; 1 << 16];
        while let Ok(length) = recv(self.0.as_raw_fd(), &mut packet, MsgFlags::MSG_DONTWAIT) {
            let dotted = |byte: &u8| if byte.is_ascii_graphic() { *byte } else { b'.' };
            self.1.extend(packet[..length].iter().map(dotted));
        }
        String::from_utf8_lossy(&self.1).into()
    }
}

/// What each packet that tells the word has. The last is the pattern of `ping`.
const PACKETS: [&str; 4] = [
    "tcp.secret-",
    "udp.secret-",
    "resolver.secret-",
    "ZZZZZZZZZZZZZZZZ",
];

/// A container's root, as only the host's root reaches it.
struct Root(PathBuf);

impl Root {
    fn of(host: &Host, id: &str) -> Result<Root> {
        let mut all = host.container_processes().into_iter();
        // Most other processes end soon.
        let server = all.find(|it| it.group == id && it.args.starts_with("httpd"));
        let pid = server.context("no process")?.id.pid;
        Ok(Root(format!("/proc/{pid}/root").into()))
    }

    fn asks(&self, order: &str, answer: &str, limit: Duration) -> Result<()> {
        drop(fs::remove_file(self.0.join(answer)));
        fs::write(self.0.join(order), "")?;
        eventually(answer, limit, || {
            anyhow::Ok(fs::metadata(self.0.join(answer))?)
        })
        .map(drop)
    }
}

#[test]
fn a_word_that_the_standby_lacks_leaves_by_no_exit() -> Result<()> {
    let story = Story::begin("exits");
    let cluster = Shop::cluster()?;
    let (shop, outside) = (Shop::new(&cluster)?, cluster.outside_address());
    let _listener = cluster.in_outside_network(|| Ok(TcpListener::bind((outside, 7000))?))?;
    for host in cluster.workers() {
        sh(
            host,
            &format!(
                "echo nameserver {outside} >resolv.conf; mount --bind resolv.conf /etc/resolv.conf"
            ),
        )?;
    }
    shop.deploy(&FILE.replace("OUTSIDE", &outside.to_string()))?;
    let [primary, standby] = shop.reports("shop_data", "true")?;
    let (db, web) = (container(primary, "db")?, container(primary, "web")?);
    let last = container(primary, "last")?;
    let passed = Root::of(primary, &web)?.0.join("w/word");
    let (root, manager) = (
        Root::of(primary, &db)?,
        cluster.host("m1").daemon().context("no manager")?,
    );
    let logs = || {
        let files = [&db, &web].map(|id| {
            primary
                .dir()
                .join(format!("data/containers/{id}/{id}-json.log"))
        });
        anyhow::Ok(fs::read_to_string(&files[0])? + &fs::read_to_string(&files[1])?)
    };
    let resume = || standby.heal().and(manager.signal(Signal::SIGCONT));
    // The answer is early only in the first second of the silence, which a busy machine may miss.
    let write_unconfirmed = || {
        eventually("an early answer", 2 * DEADLINE, || {
            shop.reports("shop_data", "true")?;
            manager.signal(Signal::SIGSTOP)?;
            standby.cut()?;
            (root.asks("write", "written", Duration::from_secs(3)))
                .or_else(|error| resume().and(Err(error)))
        })
    };

    #[cfg(target_arch = "x86_64")]
    story.step("a 32-bit program gets sockets, but no packet socket", || {
        fs::write(primary.dir().join("socketcall.c"), SOCKETCALL)?;
        let script = format!("cc -static -no-pie -o socketcall socketcall.c; starling cp socketcall {db}:/; starling exec {db} /socketcall");
        super::has(&sh(primary, &script)?, "inet 1, packet -1")
    })?;

    story.step("nothing leaves before the standby has the word, and all does afterwards", || {
        let mut capture = Capture::on(primary)?;
        let (starling, socket) = (primary.binary()?.display(), primary.docker_host());
        let run = |name: &str, command: &str| {
            let script = format!("starling() {{ '{starling}' -H {socket} \"$@\"; }}; {command}");
            primary.run(name, &["sh", "-c", &script])
        };
        let attached = run("attach", &format!("starling attach --no-stdin {db}"))?;
        write_unconfirmed()?;
        root.asks("tell", "told", DEADLINE)?;
        let commands = [
            format!("starling logs -f {db}"),
            format!("starling wait {last} && echo {WORD}"),
            format!("starling top {db}"),
            format!("starling diff {db}"),
            format!("starling cp {db}:/data/word - | strings"),
            format!("starling export {db} | tar -t"),
            format!("starling exec {db} cat /data/word"),
            format!("starling exec -t {db} cat /data/word"),
            format!("starling exec {db} test -s /data/word && echo {WORD}"),
            // A pause would make each `exec` that begins meanwhile fail.
            format!("starling commit --pause=false {db} told && echo {WORD}"),
            format!("while sleep .2; do starling inspect {db} | grep {WORD}; done"),
            "starling run --rm -v shop_data:/data:ro starling-test:1 cat /data/word".to_owned(),
        ];
        let mut asked = BTreeMap::from([("attach", attached)]);
        for (number, command) in commands.iter().enumerate() {
            asked.insert(command, run(&format!("exit-{number}"), command)?);
        }
        let mut forward = UnixStream::connect(primary.docker_host().trim_start_matches("unix://"))?;
        write!(forward, "POST /containers/{db}/forward?port=80 HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nGET /word HTTP/1.0\r\n\r\n")?;
        forward.set_read_timeout(Some(Duration::from_millis(50)))?;
        let mut forwarded = Vec::new();
        let mut shown = || {
            drop(forward.read_to_end(&mut forwarded));
            let (packets, logs) = (capture.text(), logs()?);
            let mut all = BTreeMap::from_iter(asked.iter().map(|(name, it)| (*name, it.output().contains(WORD))));
            all.extend(PACKETS.map(|it| (it, packets.contains(it))));
            all.extend(["log.secret-", "error.secret-", "member.secret-"].map(|it| (it, logs.contains(it))));
            all.insert("forward", String::from_utf8_lossy(&forwarded).contains(WORD));
            all.insert("any packet", packets.contains(WORD));
            anyhow::Ok(all)
        };
        eventually("members reach each other", DEADLINE, || super::has(&fs::read_to_string(&passed)?, WORD))?;
        let (visit, early) = (get(&cluster, primary, "/word", GRACE), shown()?);
        let health = sh(primary, &format!("starling inspect -f '{{{{.State.Health.Status}}}}' {db}"));
        resume()?;
        ensure!(visit.is_err() && !early.values().any(|it| *it), "{visit:?} {early:#?}");
        ensure!(health?.trim() == "healthy", "a probe has waited");
        super::has(&fs::read_to_string(root.0.join("packets"))?, "not permitted")?;
        eventually("each exit shows the word", DEADLINE, || {
            let all = shown()?;
            // A query may have timed out meanwhile.
            root.asks("tell", "told", DEADLINE)?;
            ensure!(all.values().all(|it| *it), "{all:#?}");
            Ok(())
        })?;
        super::has(&get(&cluster, primary, "/word", DEADLINE)?, WORD)
    })?;

    story.step(
        "nor under many answers, or without the daemon, the host's rules and the server",
        || {
            write_unconfirmed()?;
            let word = fs::read_to_string(root.0.join("data/word"))?
                .trim()
                .to_owned();
            let mut capture = Capture::on(primary)?;
            root.asks("tell", "told", DEADLINE)?;
            // So many waiting resets make the gate lift its rule, which it may do only once the word is confirmed.
            cluster.in_outside_network(|| {
                let (refusing, limit) =
                    ((primary.address(), 8081).into(), Duration::from_millis(1));
                (0..500).for_each(|_| drop(TcpStream::connect_timeout(&refusing, limit)));
                Ok(())
            })?;
            std::thread::sleep(GRACE);
            drop(get(&cluster, primary, "/word", GRACE));
            primary.kill_daemon()?;
            sh(primary, "nft flush ruleset")?;
            root.asks("tell", "told", DEADLINE)?;
            let mut servers = primary.processes();
            servers.retain(|it| it.args.contains("volume-server"));
            ensure!(!servers.is_empty(), "there is no server");
            servers.iter().for_each(|it| drop(it.id.kill()));
            std::thread::sleep(GRACE);
            primary.start()?;
            resume()?;
            eventually("all members are killed", DEADLINE, || {
                let processes = primary.container_processes();
                ensure!(
                    !processes.iter().any(|it| it.group == db || it.group == web),
                    "some run"
                );
                Ok(())
            })?;
            std::thread::sleep(GRACE);
            let told = regex::Regex::new(&format!(r"{word}\D"))?;
            ensure!(
                !told.is_match(&(capture.text() + &logs()?)),
                "{word} has left"
            );
            Ok(())
        },
    )?;
    cluster.take_down()
}
