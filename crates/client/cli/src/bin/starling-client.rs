//! The command line without the daemon.
#![forbid(unsafe_code)]

use std::process::ExitCode;

fn main() -> ExitCode {
    isolation::abort_by_default();
    console::program::declare_client_only();
    let daemon = || clap::Command::new("daemon").hide(true);
    let code = cli::run(std::env::args_os().collect(), daemon);
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}
