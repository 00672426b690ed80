//! The server without a daemon, for tests and measurements. Unmounting `DIRECTORY/mount` with `umount -fl` ends it.
//!
//! ```text
//! starling-volume-fs DIRECTORY CONTENT                        serves CONTENT, and exits
//! starling-volume-fs DIRECTORY CONTENT commit|write STANDBY   also keeps STANDBY/content in step, and prints each list
//! ```

#![forbid(unsafe_code)]

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::time::Duration;
use volume_fs::outbox::{List, Order, Replication};
use volume_fs::{Replica, Server};

const STANDBY: &str = "standby";
/// The interval between exchanges with the server.
const PERIOD: Duration = Duration::from_millis(100);

fn main() -> io::Result<()> {
    isolation::abort_by_default();
    let args: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (server, content, rest) = match &args[..] {
        [command, rest @ ..] if command == volume_fs::COMMAND => {
            std::process::exit(volume_fs::main(rest))
        }
        [directory, content, rest @ ..] => (
            Server(std::path::absolute(directory)?),
            std::path::absolute(content)?,
            rest,
        ),
        _ => {
            return Err(io::Error::other(
                "usage: DIRECTORY CONTENT [commit|write STANDBY]",
            ));
        }
    };
    server.start(&std::env::current_exe()?, &content)?;
    let [mode, standby] = rest else {
        return server.exchange(Some(Order::Alone)).map(drop);
    };
    let mut state = Replication {
        each_write: mode == "write",
        needs_standby: true,
        members: [STANDBY.into()].into(),
        ..Replication::default()
    };
    let mut replica = Replica::new(
        Path::new(standby).join("content"),
        Path::new(standby).join("scratch"),
    );
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while let Ok(socket) = server.stream(STANDBY) {
                if let Err(error) = replica.receive(&socket, None, &mut || Ok(())) {
                    println!("the standby has failed: {error}");
                }
                std::thread::sleep(PERIOD);
            }
        });
        while let Ok(Some(status)) = server.exchange(Some(Order::Replicate(state.clone()))) {
            if let Some(request) = status.request {
                state.list = List {
                    version: request.version + 1,
                    ..request
                };
                println!("in step: {}", state.list.standbys.len());
            }
            std::thread::sleep(PERIOD);
        }
    });
    Ok(())
}
