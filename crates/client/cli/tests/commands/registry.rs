//! Credentials are verified by the daemon, stored where Docker stores them, and sent only where needed.

use super::daemon::{Daemon, error, json, start};
use super::{assert_success, run};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

fn directory(name: &str) -> PathBuf {
    let name = format!("starling-login-{name}-{}", std::process::id());
    let directory = std::env::temp_dir().join(name);
    let _ = std::fs::remove_dir_all(&directory);
    directory
}

/// A daemon whose registry accepts the user ann.
fn registry(name: &str) -> Daemon {
    start(name, |request| {
        let body = String::from_utf8_lossy(&request.body).into_owned();
        match request.path.as_str() {
            "/auth" if body.contains(r#""password":"right""#) => {
                json(r#"{"Status":"Login Succeeded"}"#)
            }
            "/auth" if body.contains("token") => {
                json(r#"{"Status":"Login Succeeded","IdentityToken":"t0k"}"#)
            }
            "/auth" => error(401, "unauthorized: incorrect username or password"),
            path if path.starts_with("/distribution") && request.auth.is_none() => {
                error(401, "pull access denied")
            }
            path if path.starts_with("/distribution") => {
                json(r#"{"Descriptor":{"digest":"sha256:bb"}}"#)
            }
            "/services/create?knownLabels=1" => json(r#"{"ID":"s1","Warnings":null}"#),
            other => error(404, other),
        }
    })
}

#[test]
fn login_stores_only_accepted_credentials() {
    let (daemon, home) = (registry("login"), directory("keep"));
    let config = home.to_str().unwrap();
    let login = |password: &str| {
        let args = ["--config", config, "login", "-u", "ann", "-p", password];
        run(
            &daemon,
            &[&args[..], &["https://r.example:5000/v2/"]].concat(),
        )
    };
    let wrong = login("wrong");
    assert_eq!((wrong.code, wrong.out.as_str()), (1, ""));
    assert!(wrong.err.contains("incorrect username or password"));
    assert!(!home.exists(), "a failed login stored credentials");
    let right = login("right");
    assert_eq!((right.code, right.out.as_str()), (0, "Login Succeeded\n"));
    assert!(right.err.contains("stored unencrypted"), "{}", right.err);
    assert!(!right.err.contains("right"), "{}", right.err);
    let file = home.join("config.json");
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains(r#""auth": "YW5uOnJpZ2h0""#), "{text}");
    let mode = std::fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(
        daemon.last_body("POST"),
        r#"{"username":"ann","password":"right","serveraddress":"r.example:5000"}"#
    );
    login("token");
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains(r#""identitytoken": "t0k""#), "{text}");
    assert!(text.contains(r#""auth": "YW5uOg==""#), "{text}");
    let logout = run(&daemon, &["--config", config, "logout", "r.example:5000"]);
    assert_success(&logout);
    assert!(
        !std::fs::read_to_string(&file)
            .unwrap()
            .contains("r.example")
    );
    std::fs::remove_dir_all(&home).unwrap();
}

#[test]
fn a_private_image_is_looked_up_with_credentials_and_a_warning() {
    let (daemon, home) = (registry("private"), directory("private"));
    let config = home.to_str().unwrap();
    std::fs::create_dir_all(&home).unwrap();
    let file = r#"{"auths":{"r.example":{"auth":"YW5uOnJpZ2h0"}}}"#;
    std::fs::write(home.join("config.json"), file).unwrap();
    let create = ["--config", config, "service", "create", "-d"];
    let cmd = run(&daemon, &[&create[..], &["r.example/a:1"]].concat());
    assert_eq!((cmd.code, cmd.out.as_str()), (0, "s1\n"));
    assert!(cmd.err.contains("add --with-registry-auth"), "{}", cmd.err);
    let requests = daemon.authenticated_requests();
    assert_eq!(requests.len(), 1, "{requests:?}");
    assert!(requests[0].starts_with("GET /distribution/r.example/a:1/json"));
    let flag = ["--with-registry-auth", "r.example/a:1"];
    assert_success(&run(&daemon, &[&create[..], &flag].concat()));
    assert_eq!(daemon.authenticated_requests().len(), 3);
    std::fs::remove_dir_all(&home).unwrap();
}
