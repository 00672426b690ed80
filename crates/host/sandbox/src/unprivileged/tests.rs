//! The test runs itself in a child process, which drops its privileges.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice, IoSliceMut, Seek, Write};
use std::mem::MaybeUninit;
use std::net::{TcpListener, UdpSocket};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{self, Command, Stdio};
use std::{env, thread};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::process::{Gid, Pid, WaitOptions, waitpid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::drop_privileges;

const UID: u32 = 65_521;
/// Set in the child, to its directory.
const DIR: &str = "STARLING_TEST_EMPTY_DIR";
const READY: &str = "confined: ";

#[test]
fn a_confined_process_serves_and_can_do_nothing_else() {
    if let Some(dir) = env::var_os(DIR) {
        fork_child(Path::new(&dir));
    }
    let dir = tempfile::tempdir().unwrap();
    let name = "unprivileged::tests::a_confined_process_serves_and_can_do_nothing_else";
    let mut child = Command::new(env::current_exe().unwrap())
        .args([name, "--exact", "--nocapture", "--test-threads=1"])
        .env(DIR, dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let pid = lines.find_map(|line| Some(line.unwrap().split_once(READY)?.1.to_owned()));
    let pid = pid.expect("the child gets ready");

    let path = |name: &str| format!("/proc/{pid}/{name}");
    let text = |name: &str| {
        let text = fs::read_to_string(path(name)).unwrap();
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    let status = text("status");
    let ids = ["Uid", "Gid"].map(|field| format!("{field}: {UID} {UID} {UID} {UID}"));
    let sets = ["Inh", "Prm", "Eff", "Bnd", "Amb"].map(|set| format!("Cap{set}: {:016}", 0));
    let more = ["Groups: NStgid:", "NoNewPrivs: 1", "Seccomp: 2"].map(String::from);
    for expected in ids.iter().chain(&sets).chain(&more) {
        assert!(status.contains(expected), "{expected} in {status}");
    }
    assert!(text("limits").contains("core file size 0 0"));
    // These files belong to root if the process is not dumpable.
    assert_eq!(fs::metadata(path("mem")).unwrap().uid(), 0);
    for link in ["root", "cwd"] {
        assert_eq!(
            fs::read_link(path(link)).unwrap(),
            dir.path().canonicalize().unwrap()
        );
    }
    assert!(child.wait().unwrap().success());
}

/// The harness runs a test on a second thread, and a fork has only that one.
fn fork_child(dir: &Path) -> ! {
    // SAFETY: the only other thread waits for this test, and holds no lock that the child needs.
    let Some(pid) = Pid::from_raw(unsafe { libc::fork() }) else {
        process::exit(isolation::catch(|| child(dir)).is_err().into());
    };
    let (_, status) = waitpid(Some(pid), WaitOptions::empty()).unwrap().unwrap();
    process::exit(status.exit_status().unwrap_or(1))
}

fn child(dir: &Path) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let file = tempfile::tempfile().unwrap();
    rustix::thread::set_thread_groups(&[Gid::from_raw(7)]).unwrap();
    drop_privileges(UID, Path::new("/proc/self")).expect_err("not empty");
    drop_privileges(0, dir).expect_err("root");
    drop_privileges(UID, dir).unwrap();

    serve(listener);
    let mut file = pass(&file);
    file.write_all(b"a line").unwrap();
    file.set_len(1).unwrap();
    file.rewind().unwrap();
    assert_eq!(file.metadata().unwrap().len(), 1);
    assert!(thread::available_parallelism().is_ok());
    let denied = [
        File::open("/").err(),
        UdpSocket::bind("127.0.0.1:0").err(),
        TcpListener::bind("127.0.0.1:0").err(),
        UnixStream::connect("/socket").err(),
        Command::new("/program").spawn().err(),
    ];
    let denied = denied.map(|error| error.map(|error| error.kind()));
    assert_eq!(denied, [Some(ErrorKind::PermissionDenied); 5]);
    println!("{READY}{}", process::id());
    // The parent closes the input when it has seen enough.
    io::stdin().read_line(&mut String::new()).unwrap();
}

fn serve(listener: TcpListener) {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
    let exchange = async {
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        let mut client = socket.connect(listener.local_addr()?).await?;
        client.set_nodelay(true)?;
        client.write_u8(7).await?;
        listener.accept().await?.0.read_u8().await
    };
    let exchange = test_support::in_time("a byte arrives", exchange);
    assert_eq!(runtime.block_on(exchange).unwrap(), 7);
}

/// Sends a file through a socket pair.
fn pass(file: &File) -> File {
    let (from, to) = UnixStream::pair().unwrap();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let files = [file.as_fd()];
    let mut sent = SendAncillaryBuffer::new(&mut space);
    sent.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(from, &[IoSlice::new(&[0])], &mut sent, SendFlags::empty()).unwrap();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut received = RecvAncillaryBuffer::new(&mut space);
    recvmsg(
        to,
        &mut [IoSliceMut::new(&mut [0])],
        &mut received,
        RecvFlags::empty(),
    )
    .unwrap();
    let Some(RecvAncillaryMessage::ScmRights(mut files)) = received.drain().next() else {
        panic!("no file arrived");
    };
    files.next().unwrap().into()
}

#[test]
fn a_process_with_threads_is_refused() {
    // The directory is not empty, so that the call changes nothing whatever it makes of the threads.
    let refused = thread::spawn(|| drop_privileges(UID, Path::new("/proc/self")));
    let error = refused.join().unwrap().unwrap_err();
    assert_eq!(
        error.to_string(),
        "privileges must be dropped before a thread is started"
    );
}
