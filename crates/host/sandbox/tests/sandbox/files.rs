//! Files in memory: secrets and configs. Needs root and /bin/busybox.

use std::path::Path;

use crate::common::{Host, output};
use sandbox::StartError;
use sandbox::spec::{EntryKind, InjectedFile, InjectedTree, Mount, TreeEntry};
use test_support::eventually;

const SECRET: &str = "hush-4f1c99-this-must-not-be-on-a-disk";

fn file(target: &str, data: impl Into<Vec<u8>>) -> InjectedFile {
    InjectedFile {
        target: target.into(),
        uid: 0,
        gid: 0,
        mode: 0o444,
        data: data.into(),
    }
}

/// Files below `path` whose name or content has the secret.
fn find_secret(path: &Path, found: &mut Vec<std::path::PathBuf>) {
    for entry in std::fs::read_dir(path).unwrap().flatten() {
        let kind = entry.file_type().unwrap();
        if kind.is_dir() {
            find_secret(&entry.path(), found);
        } else if kind.is_file() {
            let content = std::fs::read(entry.path()).unwrap();
            let secret = SECRET.as_bytes();
            if content.windows(secret.len()).any(|window| window == secret) {
                found.push(entry.path());
            }
        }
    }
}

#[tokio::test]
async fn secrets_match_their_spec_and_stay_in_memory() {
    let mut host = Host::new().await;
    let mut spec = host.shell(
        "cat /run/secrets/a | md5sum; stat -c '%a %u %g' /run/secrets/a /srv/web/.key; cat /srv/web/.key | wc -c; \
         (echo x >/run/secrets/a) 2>/dev/null || echo readonly; rm /run/secrets/a 2>/dev/null || echo stays; \
         (chmod 777 /run/secrets/a) 2>/dev/null || echo unchanged; \
         grep -E '/run/secrets/a|/srv/web/.key|files' /proc/mounts | cut -d ' ' -f 2,3,4 | cut -c 1-55; \
         ls -A /dev | grep files; echo ready; while [ ! -e /tmp/end ]; do sleep 0.02; done",
    );
    spec.files = vec![
        file("/run/secrets/a", SECRET),
        InjectedFile {
            uid: 1000,
            gid: 1001,
            mode: 0o440,
            ..file("/srv/web/.key", b"\0\xff\n".to_vec())
        },
    ];
    host.start(&spec).await;
    eventually("the script is done", || output(&spec).ends_with("ready\n")).await;
    let expected = "87d7a8a23de5afcbaa3b4b3ee6a52f36  -\n444 0 0\n440 1000 1001\n3\nreadonly\nstays\nunchanged\n";
    let text = output(&spec);
    let md5 = std::process::Command::new("/bin/sh")
        .args(["-c", &format!("printf %s '{SECRET}' | md5sum")])
        .output()
        .unwrap();
    let md5 = String::from_utf8(md5.stdout).unwrap();
    let expected = expected.replace("87d7a8a23de5afcbaa3b4b3ee6a52f36  -\n", &md5);
    assert!(text.starts_with(&expected), "{text}");
    for target in ["/run/secrets/a", "/srv/web/.key"] {
        let line = format!("{target} tmpfs ro,nosuid,nodev,");
        assert!(text.contains(&line), "{line} is not in\n{text}");
    }
    assert_eq!(text.matches("files").count(), 0, "{text}");

    // While it runs, the secret is not in the exec root, the layers, the log or the records.
    let mut found = Vec::new();
    find_secret(host.directory.path(), &mut found);
    assert!(found.is_empty(), "{found:?}");
    // After the exit, only empty mount points remain.
    host.exec(&spec, "touch /tmp/end").await;
    assert_eq!(host.exit(&spec.id).await.exit_code, 0);
    let upper = spec.log.path().with_file_name("upper");
    let left = std::fs::metadata(upper.join("run/secrets/a")).unwrap();
    assert_eq!(left.len(), 0);
    find_secret(host.directory.path(), &mut found);
    assert!(found.is_empty(), "{found:?}");
}

#[tokio::test]
async fn many_large_files_are_mounted() {
    let mut host = Host::new().await;
    let mut spec = host.shell("cat /configs/* | wc -c; ls /configs | wc -l; cat /tmp/in/here; df -k /configs/0 | tail -1 | awk '{print $2}'");
    spec.files = (0..20)
        .map(|i| file(&format!("/configs/{i}"), vec![b'x'; 1000 << 10]))
        .collect();
    // A file on a user's mount.
    spec.files.push(file("/tmp/in/here", "in a tmpfs\n"));
    spec.mounts.push(Mount::Tmpfs {
        target: "/tmp".into(),
        size: None,
        mode: None,
        options: Vec::new(),
    });
    spec.user = "web".into();
    let output = host.output(&spec).await;
    // The tmpfs holds 20 files of 1000 KiB, each rounded up to pages of at most 64 KiB, plus one page.
    assert_eq!(output, "20480000\n20\nin a tmpfs\n20544\n");
}

#[tokio::test]
async fn files_are_mounted_on_a_read_only_root_and_over_image_files() {
    let mut host = Host::new().await;
    let mut spec =
        host.shell("cat /etc/plain /run/secrets/new; touch /x 2>/dev/null || echo readonly");
    spec.readonly_root = true;
    spec.files = vec![
        file("/etc/plain", "from the config\n"),
        file("/run/secrets/new", "new\n"),
    ];
    assert_eq!(host.output(&spec).await, "from the config\nnew\nreadonly\n");
}

#[tokio::test]
async fn invalid_files_are_rejected() {
    let mut host = Host::new().await;
    for (target, mode) in [("run/a", 0o444), ("/run/../a", 0o444), ("/a", 0o20000)] {
        let mut spec = host.shell("true");
        spec.files = vec![InjectedFile {
            mode,
            ..file(target, SECRET)
        }];
        let error = host.start_error(&spec).await;
        assert!(matches!(error, StartError::InvalidSpec(_)), "{error:?}");
        assert!(!format!("{error:?} {spec:?}").contains("hush"), "{error:?}");
    }
    let mut spec = host.shell("true");
    spec.files = vec![file("/etc", SECRET)];
    let error = host.start_error(&spec).await.to_string();
    assert_eq!(error, "cannot mount a file on /etc: it is a directory");
}

#[tokio::test]
async fn scripts_from_configs_are_executed() {
    let mut host = Host::new().await;
    let script = |text: &str| InjectedFile {
        mode: 0o755,
        ..file("/srv/new/ep.sh", text)
    };
    let mut spec = host.command(&["/srv/new/ep.sh", "a b"]);
    spec.files = vec![script(
        "#!/bin/sh\necho \"from a config: $1\"; stat -c %a /srv/new\n",
    )];
    spec.user = "web".into();
    // The new directory has its usual mode, regardless of the host's umask.
    assert_eq!(host.output(&spec).await, "from a config: a b\n755\n");

    for init in [false, true] {
        let mut spec = host.command(&["/srv/new/ep.sh"]);
        spec.files = vec![script("#!/bin/sh\r\necho\r\n")];
        spec.init = init;
        let error = host.start_error(&spec).await;
        assert_eq!(
            error.to_string(),
            "exec /srv/new/ep.sh: it has Windows line endings (CR LF), so it requests the interpreter \
             \"/bin/sh\\r\": save it with Unix line endings (LF)"
        );
        assert_eq!(error.exit_code(), 127);
    }
}

#[tokio::test]
async fn a_tree_is_the_user_s_and_read_only_but_reaches_nothing_of_the_kernel() {
    let entry = |path: &str, kind, data: &str| TreeEntry {
        path: path.into(),
        kind,
        mode: 0o750,
        data: data.into(),
    };
    let tree = |last: TreeEntry| InjectedTree {
        target: "/app".into(),
        entries: vec![
            entry("", EntryKind::Directory, ""),
            entry("link", EntryKind::Link, "/proc/irq"),
            last,
        ],
        ..InjectedTree::default()
    };
    let tmpfs = |target: &str| Mount::Tmpfs {
        target: target.into(),
        size: None,
        mode: None,
        options: Vec::new(),
    };
    let mut host = Host::new().await;
    let mut spec = host.shell(
        "stat -c '%a %u' /app/a /data; cat /app/a /app/key; touch /app/cache/b; touch /app/c 2>/dev/null || echo readonly",
    );
    spec.trees = vec![tree(entry("a", EntryKind::File, "one\n"))];
    (spec.user, spec.user_directories) = ("1000".into(), vec!["/data".into()]);
    (spec.mounts, spec.files) = (vec![tmpfs("/app/cache")], vec![file("/app/key", "two\n")]);
    let printed = host.output(&spec).await;
    assert_eq!(printed, "750 1000\n755 1000\none\ntwo\nreadonly\n");

    let mut spec = host.shell("true");
    spec.trees = vec![tree(entry("link/a", EntryKind::File, ""))];
    let error = host.start_error(&spec).await.to_string();
    assert!(error.starts_with("cannot store /app in memory"), "{error}");

    let mut spec = host.shell("true");
    spec.trees = vec![tree(entry("a", EntryKind::File, ""))];
    spec.mounts = vec![tmpfs("/app/link")];
    let error = host.start_error(&spec).await.to_string();
    assert_eq!(error, "it is inside /proc");

    // The directory of the container's own first process, so that a failure of this test changes nothing of the host.
    let mut spec = host.shell("true");
    (spec.user, spec.user_directories) = ("1000".into(), vec!["/proc/1/attr".into()]);
    let error = host.start_error(&spec).await.to_string();
    assert!(error.starts_with("cannot give /proc/1/attr"), "{error}");
}

#[tokio::test]
async fn a_tree_may_accept_chown_and_chmod_but_never_a_write() {
    let entry = |path: &str, kind, data: &str| TreeEntry {
        path: path.into(),
        kind,
        mode: 0o700,
        data: data.into(),
    };
    let tree = |target: &str, owner, entries| InjectedTree {
        target: target.into(),
        entries,
        accepts_chown: true,
        owner,
    };
    let mut host = Host::new().await;
    let mut spec = host.shell(
        "set -e; stat -c %u:%g /data/run; chown -R 7:8 /data /conf; /data/run; chmod -R 777 /data /conf
        for change in 'echo x >/data/run' 'echo x >>/data/run' ': >/conf/d/a' 'echo x >/conf/empty' 'echo x >/conf/new' \
            'rm /conf/d/a' 'rm /conf/link' 'mv /conf/d /conf/e' 'mkdir /conf/f' 'sed -i s/one/two/ /conf/d/a'; do
            if sh -c \"$change\" 2>/dev/null; then echo \"$change\"; fi
        done
        stat -c '%a %u:%g' /data/run /conf/d /conf/d/a; /data/run; cat /conf/link /conf/empty",
    );
    let script = entry("", EntryKind::File, "#!/bin/sh\necho ran\n");
    let directory = vec![
        entry("", EntryKind::Directory, ""),
        entry("d", EntryKind::Directory, ""),
        entry("d/a", EntryKind::File, "one\n"),
        entry("empty", EntryKind::File, ""),
        entry("link", EntryKind::Link, "d/a"),
    ];
    spec.trees = vec![
        tree("/data/run", Some((5, 6)), vec![script]),
        tree("/conf", None, directory),
    ];
    let printed = host.output(&spec).await;
    assert_eq!(printed, "5:6\nran\n777 7:8\n777 7:8\n777 7:8\nran\none\n");
}
