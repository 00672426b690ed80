//! `machine` with the driver `none`, which needs no SSH.

use client::Environment;
use tempfile::TempDir;

use super::{json, run_in, start};

#[test]
fn an_existing_daemon_becomes_a_machine_and_is_never_changed() {
    let daemon = start("machine", |_| json(r#"{"ServerVersion":"9.9.9"}"#));
    let url = format!("unix://{}", daemon.socket.display());
    let config = TempDir::new().unwrap();
    let environment = Environment {
        config: Some(config.path().into()),
        ..Environment::default()
    };
    // The flag keeps `MACHINE_STORAGE_PATH` of the test's environment from applying.
    let machine = format!("machine --storage-path {}/machine", config.path().display());
    let check = |line: &str, code: i32, expected: &str| {
        let line = line.replacen('@', &machine, 1);
        let cmd = run_in(&environment, &Vec::from_iter(line.split(' ')));
        let said = cmd.out + &cmd.err;
        assert!(
            cmd.code == code && said.contains(expected),
            "{line}: {said}"
        );
        said
    };
    let create = format!("@ create -d none --url {url}");
    check(&format!("{create} --swarm-init n1"), 1, "changes nothing");
    for _ in 0..2 {
        check(&format!("{create} n1"), 0, "Saving the context n1");
    }
    check("@ create -d none --url /other n1", 3, "already exists");
    check("--context n1 info -f {{.ServerVersion}}", 0, "9.9.9");
    let list = "@ ls -f {{.Name}}/{{.DriverName}}/{{.State}}/{{.DockerVersion}}";
    check(list, 0, "n1/none/Running/v9.9.9");
    check("@ url n1", 0, &url);
    check("@ env --shell sh n1", 0, &format!("DOCKER_HOST=\"{url}\""));
    for verb in ["start", "stop"] {
        check(
            &format!("@ {verb} n1"),
            1,
            &format!("does not support {verb}"),
        );
    }
    for verb in ["restart", "upgrade"] {
        check(&format!("@ {verb} n1"), 1, "SSH");
    }
    check("@ rm -y n1", 0, "Successfully removed n1");
    assert_eq!(check("@ ls -q", 0, ""), "");
    assert_eq!(check("context ls -q", 0, ""), "default\n");
    let requests = daemon.request_lines();
    assert!(
        requests.iter().all(|it| it.starts_with("GET ")),
        "{requests:?}"
    );
}
