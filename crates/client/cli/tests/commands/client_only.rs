//! The binary that has only the client.

use super::{json, start};
use std::process::Command;

#[test]
fn it_runs_commands_and_says_where_to_get_a_daemon() {
    let daemon = start("client-only", |_| json(r#"{"ServerVersion":"9.9.9"}"#));
    let config = tempfile::tempdir().unwrap();
    for (line, code, expected) in [
        ("info -f {{.ServerVersion}}", 0, "9.9.9"),
        ("daemon", 1, "install the full package"),
        ("daemon --help", 1, "install the full package"),
        // This keeps `machine` from installing the client on a host.
        ("daemon --validate", 1, "install the full package"),
        ("machine create -d qemu vm", 3, "add --archive"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_starling-client"))
            .env_clear()
            .env("DOCKER_CONFIG", config.path())
            .env(
                "STARLING_HOST",
                format!("unix://{}", daemon.socket.display()),
            )
            .args(line.split(' '))
            .output()
            .unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(said.contains(expected), "{line}: {said}");
        assert_eq!(output.status.code(), Some(code), "{line}");
    }
}
