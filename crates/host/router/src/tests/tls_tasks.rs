//! Tasks that speak HTTPS.

use super::support::*;
use rustls::ServerConfig;
use std::sync::Arc;

#[tokio::test]
async fn a_task_with_its_own_certificate_gets_large_bodies_on_one_connection() {
    let (router, [task]) = (Router::new(), tasks());
    router.serve(&["http://a.test,protocol=https"], &[&task]);
    let pair = rcgen::generate_simple_self_signed(["other".into()]).unwrap();
    let config =
        ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![pair.cert.der().clone()],
                pair.signing_key.serialize_der().try_into().unwrap(),
            );
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let mut client = router.send(&get("/", "")).await;
    let mut server = Peer::new(acceptor.accept(task.accept().await.0).await.unwrap());
    server.message().await;
    server.send(OK).await;
    assert_eq!(client.message().await.text(), "ok");

    let size = 8 << 20;
    let large = POST
        .replace('4', &size.to_string())
        .replace("data", &"x".repeat(size));
    let ((), seen) = tokio::join!(client.send(&large), server.message());
    assert_eq!(seen.body.len(), size);
    server.send("HTTP/1.0 200 OK\r\n\r\nuntil the end").await;
    drop(server);
    assert_eq!(client.message().await.text(), "until the end");

    client.send(&get("/", "")).await;
    task.accept().await.send(OK).await;
    assert_eq!(client.message().await.status(), 502);
}
