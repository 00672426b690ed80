//! Exporting and importing volumes, with GNU tar as the other side.

use crate::snapshots::SmallDisk;
use crate::support::Host;
use engine::contents::{FilesError, TarStream, VolumeImport};
use engine::{ContainerConfig, MountConfig, MountKind, VolumeMark, VolumeMount};
use futures_util::{StreamExt, TryStreamExt};
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::process::Command;
use test_support::in_time;

const GNU_TAR: &str = "tar --numeric-owner --xattrs --xattrs-include='*'";
/// Files of every kind. The default ACL of `acl` must not reach the older file in it.
const TREE: &str = r#"
    mkdir -p dir/empty acl; echo text >dir/file; ln dir/file hard; ln -s /etc/passwd link; echo >acl/older
    long=$(printf 'n%.0s' $(seq 150)); echo long >"dir/$long"; mkfifo fifo; mknod null c 1 3; : >empty
    truncate -s 1G holes only-a-hole; echo middle | dd of=holes bs=1M seek=5 conv=notrunc status=none
    echo end | dd of="dir/holes-$long" bs=1M seek=64 status=none
    chown -h 3000000:70 dir/file link; chmod 4750 dir/file; touch -d '1960-01-01 00:00:00.25' empty
    ln -P link same-link
    python3 -c "import os, struct
os.setxattr('empty', 'user.a=%41', b'b'); os.setxattr('link', 'trusted.note', b'c', follow_symlinks=False); os.setxattr('fifo', 'trusted.note', b'd')
os.setxattr('dir/file', 'user.note', b'a\nb'); os.setxattr('dir', 'trusted.overlay.opaque', b'y')
entries = [(1, 7, -1), (2, 7, 54321), (4, 5, -1), (16, 7, -1), (32, 5, -1)]
os.setxattr('acl', 'system.posix_acl_default', struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *e) for e in entries))"
    chown 999:998 .; chmod 2710 ."#;
/// Prints all that is to be kept.
const DESCRIBE: &str = r#"python3 -c "import os, stat, zlib
for p in sorted(['.'] + [os.path.join(d, n) for d, ds, fs in os.walk('.') for n in ds + fs]):
    s = os.lstat(p); names = sorted(os.listxattr(p, follow_symlinks=False))
    print(p, oct(s.st_mode), s.st_uid, s.st_gid, s.st_mtime_ns, s.st_nlink, s.st_rdev, [(n, os.getxattr(p, n, follow_symlinks=False)) for n in names])
    if stat.S_ISREG(s.st_mode): print(s.st_size, s.st_blocks < 100, zlib.crc32(open(p, 'rb').read(65 << 20)))
    if stat.S_ISLNK(s.st_mode): print(os.readlink(p))""#;

fn shell(directory: &Path, script: &str) -> Vec<u8> {
    std::fs::create_dir_all(directory).unwrap();
    let mut command = Command::new("sh");
    let output = command
        .args(["-ec", script])
        .current_dir(directory)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{script}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    output.stdout
}

fn describe(directory: &Path) -> String {
    String::from_utf8(shell(directory, DESCRIBE)).unwrap()
}

fn content(host: &Host) -> PathBuf {
    host.path("data/volumes/data/_data")
}

async fn import(
    host: &Host,
    tar: impl Read + Send + 'static,
    force: bool,
) -> Result<(), FilesError> {
    let how = VolumeImport {
        force,
        ..VolumeImport::default()
    };
    host.engine().import_volume("data", how, tar).await
}

async fn export(host: &Host, live: bool) -> Result<TarStream, FilesError> {
    let max_pause = Some(std::time::Duration::from_secs(300));
    host.engine().export_volume("data", live, max_pause).await
}

/// A tar with the file `file`.
pub(crate) fn small(host: &Host, text: &str) -> Cursor<Vec<u8>> {
    Cursor::new(shell(
        &host.path(text),
        &format!("echo {text} >file; tar -c file"),
    ))
}

fn text(host: &Host) -> String {
    std::fs::read_to_string(content(host).join("file")).unwrap()
}

async fn start(host: &Host, name: &str, read_only: bool) {
    let volume = VolumeMount {
        name: "data".into(),
        ..VolumeMount::default()
    };
    let config = ContainerConfig {
        mounts: vec![MountConfig {
            origin: Default::default(),
            target: "/data".into(),
            read_only,
            kind: MountKind::Volume(volume),
        }],
        ..host.shell(name, "sleep 1000")
    };
    let id = host.engine().create(config).await.unwrap();
    host.engine().start(&id).await.unwrap();
}

#[tokio::test]
async fn every_kind_of_file_is_kept_from_gnu_tar_and_back() {
    let host = Host::new().await;
    let source = host.path("source");
    shell(&source, TREE);
    let packed = shell(&source, &format!("{GNU_TAR} --format=pax --sparse -cz ."));
    import(&host, Cursor::new(packed), false).await.unwrap();
    let expected = describe(&source);
    assert_eq!(describe(&content(&host)), expected);

    let tar: Vec<u8> = export(&host, false)
        .await
        .unwrap()
        .try_concat()
        .await
        .unwrap();
    assert!(tar.len() < 1 << 20, "holes take no room: {}", tar.len());
    std::fs::write(host.path("export.tar"), &tar).unwrap();
    // GNU tar lets a file inherit an ACL unless it has --acls.
    shell(
        &host.path("back"),
        &format!("{GNU_TAR} -xpf ../export.tar 2>/dev/null"),
    );
    let without_acl = |text: &str| {
        Vec::from_iter(
            text.lines()
                .filter(|line| !line.starts_with("./acl/"))
                .map(str::to_owned),
        )
    };
    assert_eq!(
        without_acl(&describe(&host.path("back"))),
        without_acl(&expected)
    );

    import(&host, Cursor::new(tar), true).await.unwrap();
    assert_eq!(describe(&content(&host)), expected);
}

#[tokio::test]
async fn padding_repeated_names_and_acls_as_text_are_read() {
    let host = Host::new().await;
    let source = host.path("source");
    shell(&source, TREE);
    let packed = shell(&source, "tar --acls --numeric-owner -c acl");
    import(&host, Cursor::new(packed), false).await.unwrap();
    let acl = |root: &Path| describe(&root.join("acl"));
    assert_eq!(acl(&content(&host)), acl(&source));

    shell(&source, "echo twice >file; ln file other");
    for tar in [
        "tar -c file file",
        "busybox tar -c file file",
        // As bsdtar writes to a pipe.
        "tar -c file | gzip; head -c 99 /dev/zero",
        "tar -c file | busybox bzip2; head -c 99 /dev/zero",
        "tar -c file >t; head -c 515 t | gzip; tail -c +516 t | gzip",
    ] {
        let imported = import(&host, Cursor::new(shell(&source, tar)), true).await;
        imported.expect(tar);
        assert_eq!(text(&host), "twice\n");
    }
}

/// A connection that breaks.
struct Broken;

impl Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::ConnectionReset.into())
    }
}

#[tokio::test]
async fn a_failed_import_changes_nothing() {
    let mut host = Host::new().await;
    let new = small(&host, "new").into_inner();
    assert!(
        import(&host, Cursor::new(new[..600].to_vec()), false)
            .await
            .is_err()
    );
    assert!(host.engine().volumes().is_empty() && !host.path("data/volumes/data").exists());

    import(&host, small(&host, "old"), false).await.unwrap();
    let refusal = import(&host, small(&host, "new"), false).await.unwrap_err();
    assert!(refusal.to_string().contains("--force"), "{refusal}");
    let mut gzip = shell(&host.path("new"), "tar -cz file");
    let checksum = gzip.len() - 8;
    gzip[checksum] ^= 1;
    let outside = shell(&host.path("new"), "tar -cP ../old/file");
    // Empty, cut in a file, and cut between two members.
    let cut = [0, 514, 1024].map(|length| new[..length].to_vec());
    // What a failed tar writes, a disk image, and two archives.
    let disk = [vec![0; 1024], vec![1; 1024]].concat();
    let ends_early = [vec![0; 10240], disk, new.repeat(2)];
    let others = [gzip, outside, vec![b'x'; 2000]];
    for tar in cut.into_iter().chain(ends_early).chain(others) {
        let refusal = import(&host, Cursor::new(tar), true).await.unwrap_err();
        assert!(matches!(refusal, FilesError::Invalid(_)), "{refusal}");
    }
    assert!(
        import(&host, Cursor::new(new).chain(Broken), true)
            .await
            .is_err()
    );
    let bad_name =
        host.engine()
            .import_volume("../x", VolumeImport::default(), small(&host, "new"));
    assert!(bad_name.await.is_err());
    assert_eq!(text(&host), "old\n");
    assert_eq!(
        std::fs::read_dir(host.path("data/imports"))
            .unwrap()
            .count(),
        0
    );

    // What a killed daemon leaves.
    shell(&host.path("data/imports/1/_data"), "echo half >file");
    host.close();
    host.open().await;
    assert!(!host.path("data/imports").exists());
    assert_eq!(text(&host), "old\n");
}

#[tokio::test]
async fn an_import_that_does_not_fit_leaves_room_for_running_tasks() {
    /// Content without an end, which insists on room for other writers.
    struct Endless(PathBuf);
    impl Read for Endless {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let disk = rustix::fs::statvfs(&self.0)?;
            assert!(disk.f_bavail * disk.f_frsize > 1 << 20);
            buffer.fill(1);
            Ok(buffer.len())
        }
    }
    let mut host = Host::new().await;
    host.close();
    let (disk, flags) = (host.path("data"), rustix::mount::MountFlags::empty());
    rustix::mount::mount("tmpfs", &disk, "tmpfs", flags, c"size=200m").unwrap();
    let disk = SmallDisk(disk);
    host.open().await;
    let header = "truncate -s 1G large; tar -c large | head -c 512";
    let tar = Cursor::new(shell(&host.path("large"), header)).chain(Endless(disk.0.clone()));
    let refusal = import(&host, tar, false).await.unwrap_err();
    let refusal = notation::error::with_causes(&refusal);
    assert!(refusal.contains("reserve for running tasks"), "{refusal}");
    assert!(!refusal.contains("as a tar"), "{refusal}");
    import(&host, small(&host, "new"), false).await.unwrap();
    assert_eq!(text(&host), "new\n");
    host.close();
}

#[tokio::test]
async fn a_link_in_an_archive_stays_in_the_volume() {
    let host = Host::new().await;
    let outside = host.path("outside");
    shell(&outside, "echo theirs >file");
    let script = format!("ln -s {} link; tar -c link link/file", outside.display());
    let tar = shell(&host.path("source"), &script);
    shell(&outside, "rm file");
    import(&host, Cursor::new(tar), false).await.unwrap();
    assert!(!outside.join("file").exists());
    assert!(
        content(&host)
            .join(outside.strip_prefix("/").unwrap())
            .join("file")
            .exists()
    );
}

#[tokio::test]
async fn an_import_keeps_or_restores_the_mark_of_a_claim() {
    let mut host = Host::new().await;
    import(&host, small(&host, "old"), false).await.unwrap();
    host.engine().mark_volume("data", "first").unwrap();
    import(&host, small(&host, "new"), true).await.unwrap();
    let mark = |host: &Host| host.engine().volume_mark("data").unwrap();
    assert_eq!(mark(&host), VolumeMark::Marked("first".into()));
    for lost in ["data/volumes/data/_data", "data/volumes/data"] {
        shell(&host.path(""), &format!("rm -r {lost}"));
        let how = VolumeImport {
            mark: Some(lost.into()),
            ..VolumeImport::default()
        };
        host.engine()
            .import_volume("data", how, small(&host, "restored"))
            .await
            .unwrap();
        host.close();
        host.open().await;
        assert_eq!(mark(&host), VolumeMark::Marked(lost.into()));
        assert_eq!(text(&host), "restored\n");
        host.engine().volume("data").unwrap();
    }
}

/// The end of a stream, at which a volume moves away.
struct MovesAway(engine::Engine);

impl Read for MovesAway {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.0.retire_volume("data", "claim", "old").map(|_| 0)
    }
}

#[tokio::test]
async fn an_import_fails_if_its_volume_moves_away_meanwhile() {
    let host = Host::new().await;
    import(&host, small(&host, "old"), false).await.unwrap();
    host.engine().mark_volume("data", "claim").unwrap();
    let tar = small(&host, "new").chain(MovesAway(host.engine().clone()));
    let refusal = import(&host, tar, true).await.unwrap_err();
    assert!(refusal.to_string().contains("moved during"), "{refusal}");
    assert!(!host.path("data/volumes/data").exists());
}

#[tokio::test]
async fn running_containers_prevent_an_import_and_a_new_writer_breaks_an_export() {
    let host = Host::new().await;
    let large = shell(
        &host.path("large"),
        "head -c 8M /dev/urandom >file; tar -c file",
    );
    import(&host, Cursor::new(large), false).await.unwrap();
    start(&host, "reader", true).await;
    let refusal = import(&host, small(&host, "new"), true).await.unwrap_err();
    assert!(
        refusal.to_string().contains("in use by reader"),
        "{refusal}"
    );

    let mut begun = export(&host, false).await.unwrap();
    begun.next().await.unwrap().unwrap();
    start(&host, "writer", false).await;
    let broken = begun.try_concat().await.map(drop).unwrap_err();
    assert!(
        broken.to_string().contains("started during the export"),
        "{broken}"
    );
    for live in [false, true] {
        let tar = export(&host, live).await.unwrap().try_concat().await;
        assert!(tar.unwrap().len() > 8 << 20);
    }

    // Stopped containers do not count: those of a stopped service stay.
    for name in ["reader", "writer"] {
        host.engine().kill(name, 9).await.unwrap();
        in_time("its exit", host.engine().wait(name)).await.unwrap();
    }
    import(&host, small(&host, "new"), true).await.unwrap();
    assert_eq!(text(&host), "new\n");
}
