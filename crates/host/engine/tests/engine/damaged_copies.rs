//! A copy that is damaged on its way to becoming the volume never becomes it.

use crate::live_moves::finish;
use crate::moves::begin;
use crate::standbys::{assert_fails, file, fresh, hosts, round};
use crate::support::Host;
use engine::{Volume, VolumeMark};
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

const SIZE: usize = 200_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    None,
    Overwritten,
    /// The disk changes bytes, which leaves the times alone.
    Decayed,
    Missing,
}

const ALL: [Harm; 4] = [Harm::Overwritten, Harm::Decayed, Harm::Missing, Harm::None];

impl Harm {
    fn apply(self, path: &Path) {
        println!("{self:?}: {}", path.display());
        let file = File::options().write(true).open(path).unwrap();
        let modified = file.metadata().unwrap().modified().unwrap();
        match self {
            Harm::None => {}
            Harm::Missing => fs::remove_file(path).unwrap(),
            Harm::Overwritten | Harm::Decayed => file.write_all_at(&[0xff; 4096], 70_000).unwrap(),
        }
        if self == Harm::Decayed {
            file.set_modified(modified).unwrap();
        }
    }
}

fn content() -> Vec<u8> {
    Vec::from_iter((0..SIZE).map(|it| (it % 251) as u8))
}

/// Fills the volume `data`. A large one is not read while its service is down.
fn fill(host: &Host, is_large: bool) {
    let path = file(host, "data");
    fs::write(&path, content()).unwrap();
    // An overwrite within the same tick of the clock would not show.
    File::open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
    let holes = File::create(path.with_file_name("holes")).unwrap();
    holes
        .set_len(if is_large { 1 << 30 } else { 1 << 20 })
        .unwrap();
    holes.write_all_at(b"middle", 500_000).unwrap();
}

/// Installs `data`, expects its bytes or a retired copy, and removes the result.
async fn install(host: &Host, mark: &str, harm: Harm) {
    let engine = host.engine();
    let installed = engine.install_copy(mark, "data");
    let name = if harm == Harm::None {
        installed.unwrap();
        assert!(fs::read(file(host, "data")).unwrap() == content());
        "data".into()
    } else {
        assert_fails(installed, "was retired as data.retired-");
        engine.install_copy(mark, "data").unwrap();
        assert_eq!(engine.volume_mark("data").unwrap(), VolumeMark::Missing);
        assert!(!engine.has_copy(mark, "data").unwrap());
        let mut volumes = engine.volumes().into_iter().map(|it| it.volume);
        let is_damaged = |it: &Volume| it.labels.contains_key("starling.damaged");
        let retired = volumes.find(is_damaged).unwrap();
        assert!(retired.mountpoint.join("holes").exists());
        assert_eq!(
            engine.volume_mark(&retired.name).unwrap(),
            VolumeMark::Unmarked
        );
        retired.name
    };
    engine.remove_volume(&name, false).await.unwrap();
}

/// What is found in a copy of this size without a full reading.
fn found(is_large: bool) -> impl Iterator<Item = Harm> {
    ALL.into_iter()
        .filter(move |it| !is_large || *it != Harm::Decayed)
}

#[tokio::test]
async fn a_reserved_copy_is_checked_when_it_is_installed() {
    let (from, mut to, source) = hosts().await;
    for is_large in [false, true] {
        fill(&from, is_large);
        for harm in found(is_large) {
            round(&source, &to, "one", fresh()).await.unwrap();
            to.engine()
                .reserve_standby("one", "new", &Default::default())
                .unwrap();
            // This removes the standby's own links to the files.
            to.engine().install_copy("new", "logs").unwrap();
            to.close();
            harm.apply(&to.path("data/standbys/one/trees/data/_data/file"));
            to.open().await;
            install(&to, "new", harm).await;
            assert!(to.names_in("standbys").is_empty());
            to.engine().remove_volume("logs", false).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_failover_finds_what_the_disk_has_changed_since_the_last_reading() {
    let (from, to, source) = hosts().await;
    fill(&from, true);
    for is_reserved in [false, true] {
        round(&source, &to, "one", fresh()).await.unwrap();
        if is_reserved {
            to.engine()
                .reserve_standby("one", "earlier", &Default::default())
                .unwrap();
        }
        let files = fs::read_dir(to.path("data/standbys/one/files")).unwrap();
        let mut paths = files.map(|it| it.unwrap().path());
        Harm::Decayed.apply(
            &paths
                .find(|it| it.metadata().unwrap().len() == SIZE as u64)
                .unwrap(),
        );
        assert_fails(
            to.engine().reserve_for_failover("one", "new"),
            "the file /file",
        );
        assert!(to.engine().standby_copies().unwrap()[0].snapshot.is_none());
    }
    round(&source, &to, "one", fresh()).await.unwrap();
    to.engine().reserve_for_failover("one", "new").unwrap();
    install(&to, "new", Harm::None).await;
}

#[tokio::test]
async fn a_sealed_copy_is_checked_when_it_is_installed() {
    let (from, mut to, _source) = hosts().await;
    from.engine().prepare_leaving("data", true).unwrap();
    let seal = |to: &Host| finish(&from, &begin(&from, to, "move", Arc::default())?);
    for is_large in [false, true] {
        fill(&from, is_large);
        for harm in found(is_large) {
            seal(&to).unwrap();
            to.close();
            harm.apply(&to.path("data/incoming/data/move/_data/file"));
            to.open().await;
            install(&to, "move", harm).await;
            assert!(to.names_in("incoming").is_empty());
        }
    }
    // As 0.4.0 leaves it.
    seal(&to).unwrap();
    fs::remove_file(to.path("data/incoming/data/move/seal")).unwrap();
    install(&to, "move", Harm::None).await;
}
