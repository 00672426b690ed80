//! The CLI without the daemon, for testing against any daemon that implements Docker's API.

fn main() {
    let daemon = || clap::Command::new("daemon");
    std::process::exit(cli::run(std::env::args_os().collect(), daemon));
}
