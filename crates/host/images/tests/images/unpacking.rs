//! How a layer's tar is unpacked on disk, and what is rejected. Layers are added with `import`.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use crate::support::{Member, TestStore, listing, tar};

fn xattr(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0; 256];
    let length = rustix::fs::lgetxattr(path, name, &mut value[..]).ok()?;
    value.truncate(length);
    Some(value)
}

fn is_whiteout(path: &Path) -> bool {
    let metadata = path.symlink_metadata().unwrap();
    metadata.file_type().is_char_device() && metadata.rdev() == 0
}

#[tokio::test]
async fn files_of_all_kinds_keep_their_attributes() {
    let store = TestStore::new();
    let members = [
        Member::dir("./")
            .mode(0o751)
            .owner(5, 6)
            .mtime(1_000_000_000),
        Member::dir("bin/").mode(0o1777).mtime(1_100_000_000),
        Member::file("bin/su", b"#!")
            .mode(0o4755)
            .owner(0, 42)
            .mtime(1_200_000_000),
        Member::file("bin/wall", b"x").mode(0o2755),
        Member::hard_link("bin/su2", "/bin/su"),
        Member::symlink("bin/sh", "su").owner(7, 8),
        Member::symlink("out", "/etc/passwd"),
        Member::symlink("up", "../../../../etc/passwd"),
        Member::hard_link("sh2", "bin/sh"),
        Member::char_device("dev/null", 1, 3).mode(0o666),
        Member::block_device("dev/loop0", 7, 0)
            .mode(0o660)
            .owner(0, 6),
        Member::fifo("run/pipe").mode(0o600),
        Member::file("empty", b"").mode(0),
    ];
    let id = store.import(tar(&members)).await.unwrap();
    let root = store.layer(&id);
    let found = listing(&root);
    for (name, want) in [
        ("bin", "41777 0:0"),
        ("bin/su", "104755 0:42"),
        ("bin/wall", "102755 0:0"),
        ("bin/su2", "104755 0:42"),
        ("bin/sh", "120777 7:8 -> su"),
        ("out", "120777 0:0 -> /etc/passwd"),
        ("up", "120777 0:0 -> ../../../../etc/passwd"),
        ("sh2", "120777 7:8 -> su"),
        ("dev", "40755 0:0"),
        ("dev/null", "20666 0:0"),
        ("dev/loop0", "60660 0:6"),
        ("run/pipe", "10600 0:0"),
        ("empty", "100000 0:0"),
    ] {
        assert_eq!(found.get(name).map(String::as_str), Some(want), "{name}");
    }
    assert_eq!(found.len(), 14, "{found:?}");
    let metadata = |name: &str| root.join(name).symlink_metadata().unwrap();
    assert_eq!(metadata("bin/su").ino(), metadata("bin/su2").ino());
    assert_eq!(metadata("dev/null").rdev(), rustix::fs::makedev(1, 3));
    assert_eq!(metadata("bin/su").mtime(), 1_200_000_000);
    assert_eq!(
        metadata("bin").mtime(),
        1_100_000_000,
        "a directory keeps its mtime when files are created in it"
    );
    let own = metadata(".");
    assert_eq!(
        (own.mode(), own.uid(), own.gid(), own.mtime()),
        (0o40751, 5, 6, 1_000_000_000)
    );
}

#[tokio::test]
async fn xattrs_are_set_except_those_of_overlayfs() {
    let store = TestStore::new();
    // A capability set with a newline byte in it, as real ones have.
    let capability =
        b"\x01\x00\x00\x02\x00\x04\x00\x00\x0a\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00";
    let members = [
        Member::file("ping", b"x")
            .xattr("security.capability", capability)
            .xattr("user.note", b"a\nb=c"),
        Member::dir("d/")
            .xattr("trusted.overlay.opaque", b"y")
            .xattr("trusted.mine", b"1"),
    ];
    let id = store.import(tar(&members)).await.unwrap();
    let root = store.layer(&id);
    assert_eq!(
        xattr(&root.join("ping"), "security.capability").as_deref(),
        Some(&capability[..])
    );
    assert_eq!(
        xattr(&root.join("ping"), "user.note").as_deref(),
        Some(&b"a\nb=c"[..])
    );
    assert_eq!(
        xattr(&root.join("d"), "trusted.mine").as_deref(),
        Some(&b"1"[..])
    );
    assert_eq!(xattr(&root.join("d"), "trusted.overlay.opaque"), None);
}

#[tokio::test]
async fn long_names_and_times_of_pax() {
    let store = TestStore::new();
    let long = format!("{}/{}", "d".repeat(200), "f".repeat(255));
    let members = [
        Member::file("short", b"x")
            .pax("path", long.as_bytes())
            .pax("mtime", b"1600000000.123456789"),
        Member::symlink("l", "t").pax("linkpath", "t".repeat(300).as_bytes()),
        Member::file("big-owner", b"").pax("uid", b"4000000000"),
    ];
    let id = store.import(tar(&members)).await.unwrap();
    let root = store.layer(&id);
    let metadata = root.join(&long).symlink_metadata().unwrap();
    assert_eq!(
        (metadata.mtime(), metadata.mtime_nsec()),
        (1_600_000_000, 123_456_789)
    );
    assert_eq!(
        std::fs::read_link(root.join("l"))
            .unwrap()
            .as_os_str()
            .len(),
        300
    );
    assert_eq!(
        root.join("big-owner").symlink_metadata().unwrap().uid(),
        4_000_000_000
    );
}

#[tokio::test]
async fn sparse_files_keep_their_holes() {
    let store = TestStore::new();
    let source = tempfile::tempdir().unwrap();
    let file = std::fs::File::create(source.path().join("holes")).unwrap();
    std::os::unix::fs::FileExt::write_at(&file, b"end", (8 << 20) - 3).unwrap();
    for format in [
        &["--format=gnu"][..],
        &["--format=pax"],
        &["--format=pax", "--sparse-version=0.1"],
    ] {
        let mut command = std::process::Command::new("tar");
        command
            .arg("-C")
            .arg(source.path())
            .args(["-c", "-S", "-f", "-"])
            .args(format)
            .arg("holes");
        let id = store
            .import(crate::support::run(&mut command).stdout)
            .await
            .unwrap();
        let path = store.layer(&id).join("holes");
        let metadata = path.metadata().unwrap();
        assert_eq!(metadata.len(), 8 << 20, "{format:?}");
        assert!(
            metadata.blocks() * 512 < 1 << 20,
            "{format:?}: it has holes"
        );
        assert!(
            std::fs::read(path).unwrap().ends_with(b"\0end"),
            "{format:?}"
        );
        assert_eq!(store.images.inspect(id.as_str()).unwrap().size, 8 << 20);
    }
}

#[tokio::test]
async fn whiteouts_are_converted_for_overlayfs() {
    let store = TestStore::new();
    let members = [
        Member::dir("etc/"),
        Member::file("etc/.wh.passwd", b""),
        Member::file(".wh.gone-dir", b""),
        Member::dir("var/"),
        Member::file("var/.wh..wh..opq", b""),
        Member::file("var/new", b"x"),
        // Entries of this layer: a whiteout applies only to lower layers, whether it comes before or after.
        Member::file("both-file", b"x"),
        Member::file(".wh.both-file", b""),
        Member::file(".wh.late-file", b""),
        Member::file("late-file", b"x"),
        Member::dir("both-dir/"),
        Member::file(".wh.both-dir", b""),
        Member::file(".wh.late-dir", b""),
        Member::dir("late-dir/"),
        // For aufs only.
        Member::file(".wh..wh.aufs", b""),
        Member::dir(".wh..wh.plnk/"),
        Member::file(".wh..hidden", b""),
    ];
    let id = store.import(tar(&members)).await.unwrap();
    let root = store.layer(&id);
    let opaque =
        |name: &str| xattr(&root.join(name), "trusted.overlay.opaque").as_deref() == Some(b"y");
    for name in ["etc/passwd", "gone-dir", ".hidden"] {
        assert!(is_whiteout(&root.join(name)), "{name}");
    }
    assert!(opaque("var") && !opaque("etc"));
    assert!(root.join("both-file").is_file() && root.join("late-file").is_file());
    assert!(
        opaque("both-dir") && opaque("late-dir"),
        "a directory with a whiteout in the same layer is opaque"
    );
    let names: Vec<String> = listing(&root).into_keys().collect();
    assert!(!names.iter().any(|name| name.contains(".wh.")), "{names:?}");
}

/// Mounts the layers to check how the kernel merges them.
#[tokio::test]
async fn mounted_layers_show_the_images_files() {
    let store = TestStore::new();
    let base = tar(&[
        Member::dir("a/"),
        Member::file("a/old", b"old"),
        Member::file("a/kept", b"kept"),
        Member::dir("b/"),
        Member::file("b/old", b"old"),
        Member::file("top", b"1"),
    ]);
    let upper = tar(&[
        Member::file("a/.wh.old", b""),
        Member::file("b/.wh..wh..opq", b""),
        Member::file("b/new", b"new"),
        Member::file("top", b"2"),
    ]);
    let config = crate::support::config(&[&base, &upper], "x");
    store
        .load(crate::support::archive(
            &config,
            &[&base, &upper],
            &["two:1"],
        ))
        .await
        .unwrap();
    let image = store.images.inspect("two:1").unwrap();
    let rootfs = store.images.rootfs(&image.id).unwrap();
    assert_eq!(rootfs.lower.len(), 2);
    let mount = Overlay::mount(&rootfs.lower);
    let names: Vec<String> = listing(mount.target.path()).into_keys().collect();
    assert_eq!(names, ["a", "a/kept", "b", "b/new", "top"]);
    assert_eq!(
        std::fs::read(mount.target.path().join("top")).unwrap(),
        b"2"
    );
}

#[tokio::test]
async fn an_opaque_root_hides_all_layers_below() {
    let store = TestStore::new();
    let base = tar(&[Member::file("old", b"x")]);
    let upper = tar(&[Member::file(".wh..wh..opq", b""), Member::file("new", b"x")]);
    let config = crate::support::config(&[&base, &upper], "x");
    store
        .load(crate::support::archive(
            &config,
            &[&base, &upper],
            &["two:1"],
        ))
        .await
        .unwrap();
    let rootfs = store
        .images
        .rootfs(&store.images.inspect("two:1").unwrap().id)
        .unwrap();
    assert_eq!(rootfs.lower.len(), 1);
    assert!(rootfs.lower[0].join("new").exists());
}

/// A read-only overlay, unmounted when it is dropped.
struct Overlay {
    target: tempfile::TempDir,
}

impl Overlay {
    fn mount(lower: &[std::path::PathBuf]) -> Self {
        let target = tempfile::tempdir().unwrap();
        let lower: Vec<String> = lower
            .iter()
            .map(|path| path.display().to_string())
            .collect();
        let options = format!("lowerdir={}", lower.join(":"));
        let mut command = std::process::Command::new("mount");
        crate::support::run(
            command
                .args(["-t", "overlay", "overlay", "-o", &options])
                .arg(target.path()),
        );
        Self { target }
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount")
            .arg("-l")
            .arg(self.target.path())
            .status();
    }
}

#[tokio::test]
async fn later_entries_replace_earlier_ones() {
    let store = TestStore::new();
    let members = [
        Member::file("f", b"1"),
        Member::file("f", b"2"),
        Member::dir("d/"),
        Member::file("d/x", b"x"),
        Member::symlink("d", "elsewhere"),
        Member::symlink("s", "elsewhere"),
        Member::dir("s/"),
        Member::file("s/y", b"y"),
        Member::dir("m/").mode(0o700),
        Member::file("m/z", b"z"),
        Member::dir("m/").mode(0o711),
    ];
    let id = store.import(tar(&members)).await.unwrap();
    let root = store.layer(&id);
    assert_eq!(std::fs::read(root.join("f")).unwrap(), b"2");
    assert_eq!(
        std::fs::read_link(root.join("d")).unwrap(),
        Path::new("elsewhere")
    );
    assert!(root.join("s/y").is_file() && root.join("m/z").is_file());
    assert_eq!(root.join("m").metadata().unwrap().mode(), 0o40711);
}

#[tokio::test]
async fn a_link_within_the_layer_may_be_followed() {
    let store = TestStore::new();
    let members = [
        Member::dir("usr/lib/"),
        Member::symlink("lib", "usr/lib"),
        Member::file("lib/x", b"x"),
        Member::symlink("usr/up", "../usr/lib"),
        Member::file("usr/up/y", b"y"),
        Member::hard_link("z", "lib/x"),
    ];
    let id = store.import(tar(&members)).await.unwrap();
    let root = store.layer(&id);
    assert!(
        root.join("usr/lib/x").is_file()
            && root.join("usr/lib/y").is_file()
            && root.join("z").is_file()
    );
    assert!(root.join("lib").is_symlink());
}

/// Each of these tries to write or link something outside of the layer. The canary must stay as it is.
#[tokio::test]
async fn entries_that_escape_the_root_are_refused() {
    let store = TestStore::new();
    let outside = tempfile::tempdir().unwrap();
    let canary = outside.path().join("canary");
    std::fs::write(&canary, b"untouched").unwrap();
    let absolute = outside.path().to_str().unwrap();
    let cases: Vec<(&str, Vec<Member>)> = vec![
        ("dots in a name", vec![Member::file("../evil", b"x")]),
        (
            "dots in the middle",
            vec![Member::file("a/../../evil", b"x")],
        ),
        ("dots after a slash", vec![Member::file("/../evil", b"x")]),
        ("a directory above", vec![Member::dir("../evil/")]),
        ("a link above", vec![Member::symlink("../evil", "x")]),
        (
            "a hard link",
            vec![Member::hard_link("h", &format!("../../{absolute}/canary"))],
        ),
        (
            "a whiteout of dots",
            vec![Member::dir("a/"), Member::file("a/.wh...", b"")],
        ),
        (
            "a whiteout of a dot",
            vec![Member::dir("a/"), Member::file("a/.wh..", b"")],
        ),
        ("a whiteout of nothing", vec![Member::file(".wh.", b"")]),
        (
            "pax",
            vec![Member::file("x", b"").pax("path", b"../../evil")],
        ),
    ];
    let before = store.contents();
    for (what, members) in cases {
        let error = store
            .import(tar(&members))
            .await
            .expect_err(what)
            .to_string();
        let refused = error.starts_with("refused: entry ")
            && error.contains("tries to leave the root file system");
        assert!(refused, "{what}: {error}");
        assert_eq!(std::fs::read(&canary).unwrap(), b"untouched", "{what}");
        assert_eq!(canary.metadata().unwrap().nlink(), 1, "{what}");
        assert_eq!(
            std::fs::read_dir(outside.path()).unwrap().count(),
            1,
            "{what}"
        );
        assert_eq!(
            xattr(outside.path(), "trusted.overlay.opaque"),
            None,
            "{what}"
        );
        assert_eq!(store.contents(), before, "{what}");
    }
}

/// Links resolve as they will in the container, regardless of what exists on the host.
#[tokio::test]
async fn symlinks_resolve_within_the_root() {
    let store = TestStore::new();
    let outside = tempfile::tempdir().unwrap();
    let canary = outside.path().join("canary");
    std::fs::write(&canary, b"untouched").unwrap();
    let absolute = outside.path().to_str().unwrap();
    let climb = format!("{}{absolute}", "../".repeat(16));
    let inside = absolute.trim_start_matches('/');
    let at = |name: &str| format!("{inside}/{name}");
    let cases: Vec<(Vec<Member>, String)> = vec![
        (
            vec![
                Member::symlink("l", absolute),
                Member::file("l/canary", b"new"),
            ],
            at("canary"),
        ),
        (
            vec![Member::symlink("l", absolute), Member::dir("l/new/")],
            at("new"),
        ),
        (
            vec![Member::symlink("l", absolute), Member::file("l/a/b/c", b"")],
            at("a/b/c"),
        ),
        (
            vec![
                Member::symlink("l", &climb),
                Member::file("l/canary", b"new"),
            ],
            at("canary"),
        ),
        (
            vec![
                Member::symlink("a", "b"),
                Member::symlink("b", absolute),
                Member::file("a/canary", b"new"),
            ],
            at("canary"),
        ),
        (
            vec![
                Member::symlink("l", absolute),
                Member::file("l/.wh.canary", b""),
            ],
            at("canary"),
        ),
        (
            vec![
                Member::symlink("l", absolute),
                Member::file("l/.wh..wh..opq", b""),
            ],
            inside.to_owned(),
        ),
        (
            vec![Member::symlink("l", "/"), Member::file("l/tmp/x", b"")],
            "tmp/x".to_owned(),
        ),
        (
            vec![
                Member::symlink("l", "/proc/self/cwd"),
                Member::file("l/x", b""),
            ],
            "proc/self/cwd/x".to_owned(),
        ),
        (
            vec![
                Member::dir("run/"),
                Member::file("run/f", b""),
                Member::symlink("var/run", "/run"),
                Member::hard_link("var/run/g", "var/run/f"),
            ],
            "run/g".to_owned(),
        ),
    ];
    for (members, want) in cases {
        let id = store.import(tar(&members)).await.unwrap();
        let found = store.layer(&id).join(&want);
        assert!(found.symlink_metadata().is_ok(), "{want}");
        assert_eq!(std::fs::read(&canary).unwrap(), b"untouched", "{want}");
        assert_eq!(canary.metadata().unwrap().nlink(), 1, "{want}");
        let count = std::fs::read_dir(outside.path()).unwrap().count();
        assert_eq!(count, 1, "{want}");
        let hidden = xattr(outside.path(), "trusted.overlay.opaque");
        assert_eq!(hidden, None, "{want}");
    }
    // A hard link cannot reach the host's file.
    let members = [
        Member::symlink("l", absolute),
        Member::hard_link("h", "l/canary"),
    ];
    assert!(store.import(tar(&members)).await.is_err());
    assert_eq!(canary.metadata().unwrap().nlink(), 1);
}

/// The lower directories of an image of these layers, topmost first.
async fn layered(store: &TestStore, layers: &[&[Member]]) -> Vec<std::path::PathBuf> {
    let layers: Vec<Vec<u8>> = layers.iter().map(|members| tar(members)).collect();
    let layers: Vec<&[u8]> = layers.iter().map(Vec::as_slice).collect();
    let config = crate::support::config(&layers, "x");
    let archive = crate::support::archive(&config, &layers, &[]);
    let loaded = store.load(archive).await.unwrap();
    store.images.rootfs(&loaded[0].id).unwrap().lower
}

/// Many builders write only new files, without their parent directories.
#[tokio::test]
async fn implicit_directories_inherit_attributes_from_lower_layers() {
    let store = TestStore::new();
    let lower = layered(
        &store,
        &[
            &[
                Member::dir("./").mode(0o711).owner(5, 6),
                Member::dir("tmp/").mode(0o1777),
                Member::dir("home/ann/")
                    .mode(0o700)
                    .owner(1000, 1000)
                    .mtime(1_600_000_000)
                    .xattr("user.of", b"ann"),
                Member::dir("gone/").mode(0o700),
                Member::dir("link/").mode(0o700),
                Member::dir("opaque/").mode(0o750),
            ],
            &[Member::file("etc/x", b"")],
            &[
                Member::file(".wh.gone", b""),
                Member::symlink("link", "etc"),
                Member::dir("home/").mode(0o755),
            ],
            &[
                Member::file("tmp/z", b""),
                Member::file("home/ann/.profile", b""),
                Member::file("gone/new", b""),
                Member::file("link/new", b""),
                Member::file("opaque/.wh..wh..opq", b""),
                Member::file("opaque/new", b""),
                Member::file("fresh/new", b""),
            ],
        ],
    )
    .await;
    let mount = Overlay::mount(&lower);
    let seen = listing(mount.target.path());
    for (path, want) in [
        ("tmp", "41777 0:0"),
        ("home", "40755 0:0"),
        ("home/ann", "40700 1000:1000"),
        ("gone", "40755 0:0"),
        ("link", "40755 0:0"),
        ("opaque", "40750 0:0"),
        ("fresh", "40755 0:0"),
        ("etc", "40755 0:0"),
    ] {
        assert_eq!(seen[path], want, "{path}");
    }
    let home = mount.target.path().join("home/ann");
    assert_eq!(home.metadata().unwrap().mtime(), 1_600_000_000);
    assert_eq!(xattr(&home, "user.of").as_deref(), Some(&b"ann"[..]));
    let root = mount.target.path().metadata().unwrap();
    assert_eq!((root.mode(), root.uid(), root.gid()), (0o40711, 5, 6));
}

#[tokio::test]
async fn hard_links_resolve_to_later_entries_and_lower_layers() {
    let store = TestStore::new();
    let lower = layered(
        &store,
        &[
            &[
                Member::dir("bin/"),
                Member::file("bin/tool", b"old tool")
                    .mode(0o4755)
                    .owner(1, 2),
            ],
            &[
                Member::dir("bin/").mtime(1_500_000_000),
                Member::hard_link("bin/one", "bin/tool"),
                Member::hard_link("bin/two", "bin/tool"),
                Member::hard_link("early", "late"),
                Member::file("late", b"later"),
            ],
        ],
    )
    .await;
    let top = &lower[0];
    assert_eq!(std::fs::read(top.join("early")).unwrap(), b"later");
    let (one, two) = (top.join("bin/one"), top.join("bin/two"));
    assert_eq!(std::fs::read(&one).unwrap(), b"old tool");
    let metadata = one.metadata().unwrap();
    assert_eq!((metadata.mode(), metadata.uid()), (0o104_755, 1));
    assert_eq!(metadata.ino(), two.metadata().unwrap().ino());
    assert_eq!(top.join("bin").metadata().unwrap().mtime(), 1_500_000_000);
}

/// Kaniko whites out a directory and then adds files to the new one without an entry for it.
#[tokio::test]
async fn a_directory_can_be_refilled_after_its_whiteout() {
    let store = TestStore::new();
    let lower = layered(
        &store,
        &[
            &[Member::dir("d/").mode(0o700), Member::file("d/old", b"")],
            &[Member::file(".wh.d", b""), Member::file("./d//new", b"")],
        ],
    )
    .await;
    let mount = Overlay::mount(&lower);
    let names: Vec<String> = listing(mount.target.path()).into_keys().collect();
    assert_eq!(names, ["d", "d/new"]);
}

/// An absolute hard link target is resolved within the root, like the files' own names.
#[tokio::test]
async fn absolute_names_are_within_the_root() {
    let store = TestStore::new();
    let members = [
        Member::file("/etc/x", b"mine"),
        Member::hard_link("/y", "/etc/x"),
    ];
    let id = store.import(tar(&members)).await.unwrap();
    assert_eq!(std::fs::read(store.layer(&id).join("y")).unwrap(), b"mine");
}

#[tokio::test]
async fn invalid_entries_are_errors() {
    let store = TestStore::new();
    let before = store.contents();
    for (members, want) in [
        (
            vec![Member::hard_link("h", "nowhere")],
            r#"entry "h": it is a hard link to "nowhere", which exists neither in this layer nor in a lower one"#,
        ),
        (
            vec![Member::hard_link("h", "a/b/c")],
            r#"entry "h": it is a hard link to "a/b/c", which exists neither in this layer nor in a lower one"#,
        ),
        (
            vec![Member::dir("d/"), Member::hard_link("h", "d")],
            r#"entry "h": it is a hard link to a directory"#,
        ),
        (
            vec![Member::hard_link("h", "/")],
            r#"entry "h": it is a hard link to the root"#,
        ),
        (
            vec![Member::file("h", b""), Member::hard_link("h", "h")],
            r#"entry "h": it is a hard link to itself"#,
        ),
        (
            vec![Member::symlink("s", "")],
            r#"entry "s": a symbolic link without a target"#,
        ),
        (
            vec![Member::file("f", b""), Member::file("f/x", b"")],
            r#"entry "f/x": a component of its path is not a directory"#,
        ),
        (
            vec![Member::symlink("s", "s"), Member::file("s/x", b"")],
            r#"entry "s/x": there are too many symbolic links in its path"#,
        ),
        (vec![Member::file("./", b"")], ""),
        (
            vec![Member::symlink("/", "x")],
            r#"entry "/": the root of the file system must be a directory"#,
        ),
        (
            vec![Member::file("x", b"").pax("uid", b"5000000000")],
            r#"entry "x": its user or group ID is invalid"#,
        ),
        (
            vec![Member::file("x", b"").pax("path", "n".repeat(300).as_bytes())],
            "",
        ),
    ] {
        match store.import(tar(&members)).await {
            // A file whose name ends in a slash is a directory in old tars.
            Ok(id) => {
                assert_eq!(want, "");
                store
                    .images
                    .remove(id.as_str(), false, &|_| Vec::new())
                    .unwrap();
                continue;
            }
            Err(error) if want.is_empty() => assert!(
                error.to_string().contains("its name is too long"),
                "{error}"
            ),
            Err(error) => assert_eq!(error.to_string(), want),
        }
        assert_eq!(store.images.list().len(), 0);
    }
    assert_eq!(store.contents()[4], before[4]);
}
