//! The one binary: `starling daemon`, the processes that it starts, and the command line.

#![forbid(unsafe_code)]

#[cfg(test)]
mod command_reference;
mod config;
mod daemon;
mod devices;
mod dockerd;
mod ending;
mod exporter;
mod host;
mod host_routes;
mod kept_sockets;
mod lock;
mod log;
mod notify;
mod reload;
mod roots;
mod socket;
mod tcp;
mod user_port;

use std::ffi::OsString;
use std::process::ExitCode;

fn main() -> ExitCode {
    isolation::abort_by_default();
    network::use_linked_services_only();
    let args: Vec<OsString> = std::env::args_os().collect();
    let code = match args.get(1).and_then(|arg| arg.to_str()) {
        Some("daemon") => daemon::main(&args[1..]),
        Some("supervisor") => sandbox::supervisor_main(args.into_iter().skip(2)),
        Some(sandbox::resolver::COMMAND) => node::resolver_main(&args[2..]),
        Some(sandbox::gate::COMMAND) => network::gate::main(&args[2..]),
        Some("router") => router_process::main(&args[2..]),
        Some(volume_fs::COMMAND) => volume_fs::main(&args[2..]),
        Some("repository") => return repository::main(),
        _ => cli::run(args, config::command),
    };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}
