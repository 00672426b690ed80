//! `image push` to Debian's docker-registry on loopback.

use images::{Auth, ErrorKind, Progress, PushError, Pushed, Reference};

use crate::registry::Registry;
use crate::support::{
    TestStore, archive, config, read_through, simple_archive, simple_layer, skopeo,
};

async fn push(store: &TestStore, name: &str, auth: Option<Auth>) -> Result<Pushed, PushError> {
    let name = Reference::parse_normalized(name).unwrap();
    Ok(store
        .images
        .push(&name, auth, None, Progress::none())
        .await?
        .remove(0))
}

#[tokio::test]
async fn a_push_keeps_the_digest_and_derived_images_can_be_pulled() {
    let target = Registry::start();
    for options in [
        &["--format", "v2s2"][..],
        &["--format", "oci", "--dest-compress-format", "zstd"],
    ] {
        let (source, store) = (Registry::start(), TestStore::new());
        let (base, top) = (simple_layer(options[1]), simple_layer("top"));
        let digest = source.push(&simple_archive(options[1], &[]), "app:1", options);
        let id = store.pull(&source.name("app:1")).await.unwrap().id;
        let name = target.name("app:1");
        store.images.tag(id.as_str(), &name).unwrap();
        assert_eq!(
            push(&store, &name, None).await.unwrap().digest.as_str(),
            digest
        );

        let layers = [&base[..], &top, &top];
        let child = store
            .load(archive(&config(&layers, "sh"), &layers, &[&name]))
            .await
            .unwrap()
            .remove(0)
            .id;
        let pushed = push(&store, &name, None).await.unwrap();
        assert_eq!(pushed.media_type.contains("oci"), options[1] == "oci");
        assert_eq!(push(&store, &name, None).await.unwrap(), pushed);
        let copy = format!("oci:{}", store.path("copy").display());
        skopeo(&[
            "copy",
            "-q",
            "--src-tls-verify=false",
            &format!("docker://{name}"),
            &copy,
        ]);
        let other = TestStore::new();
        assert_eq!(other.pull(&name).await.unwrap().id, child);
        assert_eq!(
            read_through(&other.images.rootfs(&child).unwrap().lower, "etc/content"),
            "top"
        );
        assert!(store.entries("tmp").is_empty());
    }
}

#[tokio::test]
async fn a_push_needs_credentials_and_an_intact_image() {
    let (registry, store) = (Registry::with_password(), TestStore::new());
    let name = registry.name("app:1");
    assert_eq!(
        push(&store, &name, None).await.unwrap_err().kind(),
        ErrorKind::NotFound
    );
    store.load(simple_archive("x", &[&name])).await.unwrap();
    let error = push(&store, &name, None).await.unwrap_err().to_string();
    assert!(
        error.starts_with("push access denied") && error.contains("starling login"),
        "{error}"
    );
    let auth = Some(Auth::Basic {
        username: "user".to_owned(),
        password: "secret".to_owned(),
    });
    let blob = store
        .path("blobs/sha256")
        .join(store.images.list()[0].layers[0].hex());
    std::fs::write(&blob, simple_layer("y")).unwrap();
    let error = push(&store, &name, auth.clone())
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("it is damaged"), "{error}");
    std::fs::write(&blob, simple_layer("x")).unwrap();
    let digest = push(&store, &name, auth).await.unwrap().digest;
    assert_eq!(
        store.images.list()[0].repo_digests(),
        [registry.name(&format!("app@{digest}"))]
    );
}
