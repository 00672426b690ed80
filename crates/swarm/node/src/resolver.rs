//! `starling resolver`, which the supervisor runs while there is no daemon; see [`sandbox::resolver`].

use crate::{facts, networks};
use std::ffi::OsString;
use std::io;

/// Answers the tasks' DNS queries until it is killed. Returns the exit code if it cannot.
pub fn resolver_main(args: &[OsString]) -> i32 {
    if let Err(error) = serve(args) {
        eprintln!("names are not resolved until a daemon runs: {error}");
    }
    1
}

fn serve(args: &[OsString]) -> io::Result<()> {
    let (exec_root, sockets) = sandbox::resolver::take_over(args)?;
    let dir = exec_root.join(networks::DIRECTORY);
    // Without facts, the names of services would be sent to the host's servers. Queries rather wait for a daemon.
    let facts = facts::last(&dir).ok_or_else(|| io::Error::other("the networks are not known"))?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let resolve = network::resolve_without_daemon(&dir, facts, sockets);
    runtime.enable_all().build()?.block_on(resolve);
    Ok(())
}
