//! Routes that need a registry, tested against small mock registries on loopback.

use crate::mock::{Mock, Reply};
use crate::start;
use serde_json::json;

/// `user:secret`
const BASIC: &str = "Basic dXNlcjpzZWNyZXQ=";

fn private_registry() -> Mock {
    Mock::start(|head| match head.header("authorization") {
        BASIC => Reply::new(
            404,
            r#"{"errors":[{"code":"MANIFEST_UNKNOWN","message":"?"}]}"#,
        ),
        _ => Reply::new(401, "").with("WWW-Authenticate: Basic realm=\"tests\""),
    })
}

#[tokio::test]
async fn a_pull_that_fails_immediately_returns_its_status() {
    let (server, _) = start();
    let mock = Mock::start(|head| {
        let code = match head.path.as_str() {
            "/v2/" => return Reply::new(200, "{}"),
            path if path.contains("denied") => "DENIED",
            _ => "MANIFEST_UNKNOWN",
        };
        Reply::new(404, format!(r#"{{"errors":[{{"code":"{code}"}}]}}"#))
    });
    let silent = Mock::silent();
    let pull = |name: &str| format!("/images/create?fromImage={}/{name}&tag=1", mock.address);
    for (path, status, text) in [
        (pull("absent"), 404, "absent:1 not found: manifest unknown"),
        (pull("denied"), 404, "pull access denied for "),
        (
            format!("/images/create?fromImage={}/x&tag=1", silent.address),
            500,
            "/v2/",
        ),
    ] {
        let response = server.send("POST", &path, &[], None).await.expect(status);
        let reported = response.message();
        assert!(reported.contains(text), "{path}: {reported}");
    }
    let denied = format!("/distribution/{}/denied:1/json", mock.address);
    server.get(&denied).await.expect(403);
    let load = server.send("POST", "/images/load", &[], Some("PK\u{3}\u{4}".to_owned()));
    let reported = load.await.expect(200).json()["error"].to_string();
    assert!(reported.contains("it is a zip archive"), "{reported}");
}

#[tokio::test]
async fn a_login_is_checked_by_the_registry() {
    let (server, _) = start();
    let mock = Mock::start(|head| match head.header("authorization") {
        BASIC => Reply::new(200, "{}"),
        _ => Reply::new(401, "").with("WWW-Authenticate: Basic realm=\"tests\""),
    });
    let login = |password: &str| json!({"username": "user", "password": password, "serveraddress": mock.address});
    let done = server.post("/auth", login("secret")).await.expect(200);
    let expected = json!({"Status": "Login Succeeded"});
    assert_eq!(done.json(), expected);
    let refused = server.post("/auth", login("wrong")).await.expect(401);
    assert!(refused.message().starts_with("unauthorized: "));
    for invalid_body in [
        json!({}),
        json!({"username": 1}),
        json!({"serveraddress": 5}),
    ] {
        server.post("/auth", invalid_body).await.expect(400);
    }
    let silent = Mock::silent().address;
    let unreachable_login = json!({"username": "u", "password": "p", "serveraddress": silent});
    let reported = server
        .post("/auth", unreachable_login)
        .await
        .expect(500)
        .message();
    assert!(
        reported.contains(&format!("https://{silent}/v2/")),
        "{reported}"
    );
    // A registry that requires authentication also requires it for its content.
    let private_registry = private_registry();
    let path = format!("/distribution/{}/app:1/json", private_registry.address);
    let reported = server.get(&path).await.expect(401).message();
    let expected = format!(
        "; log in first: starling login {}",
        private_registry.address
    );
    assert!(
        reported.contains("may require 'docker login'") && reported.ends_with(&expected),
        "{reported}"
    );
}
