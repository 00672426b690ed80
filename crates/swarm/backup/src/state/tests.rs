use super::*;
use crate::{open_destination, repositories, repository_access};
use model::volume::backup::Location;
use std::fs;

const PASSPHRASE: &str = "right";
const DAY: i64 = 24 * 3600;

struct Fixture {
    dir: tempfile::TempDir,
    destination: Destination,
    key: KeyBytes,
}

impl Fixture {
    async fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let location = Location {
            destination: dir.path().display().to_string(),
            s3: None,
        };
        let destination = open_destination(location, PASSPHRASE).await.unwrap();
        let key = state_key(&destination, PASSPHRASE).await.unwrap();
        Fixture {
            dir,
            destination,
            key,
        }
    }

    fn folder(&self) -> DestinationClient {
        DestinationClient::at(&self.destination.location).unwrap()
    }

    async fn store(&self, swarm: &str, seconds: i64) -> Result<String> {
        let (folder, keys) = (self.folder(), (&self.destination, &self.key));
        folder
            .store_state(keys, (swarm, seconds), b"archive".into())
            .await
    }

    fn read(&self, path: &str) -> Vec<u8> {
        fs::read(self.dir.path().join(path)).unwrap()
    }
}

#[tokio::test]
async fn only_the_passphrase_opens_an_unchanged_state_under_its_own_name() {
    let f = Fixture::new().await;
    let path = f.store("abc", 1).await.unwrap();
    assert_eq!(path, ".state/starling-abc-19700101T000001Z.state");
    assert!(
        repositories(&f.destination.location)
            .await
            .unwrap()
            .is_empty()
    );
    let file = f.read(&path);
    let copy = path.replace(".state/", "/tmp/");
    assert_eq!(open_state(&copy, &file, PASSPHRASE).unwrap(), b"archive");
    let mut changed = file.clone();
    changed[HEAD_BYTES + 20] ^= 1;
    let newer = [MAGIC, b"2\n", &file].concat();
    for (path, file, passphrase, why) in [
        (&*path, &file[..], "other", "passphrase is wrong"),
        (&path.replace("1970", "2070"), &file, PASSPHRASE, "renamed"),
        (&path, &changed, PASSPHRASE, "changed"),
        (&path, &file[..HEAD_BYTES - 1], PASSPHRASE, "incomplete"),
        (&path, &newer, PASSPHRASE, "newer format"),
    ] {
        let refusal = open_state(path, file, passphrase).unwrap_err().0;
        assert!(refusal.contains(why), "{refusal}");
    }
    let refusal = state_key(&f.destination, "other").await.unwrap_err().0;
    assert!(refusal.contains("does not open the states"), "{refusal}");
}

#[tokio::test]
async fn no_key_that_a_worker_may_have_opens_a_state() {
    let f = Fixture::new().await;
    let path = f.store("abc", 1).await.unwrap();
    let file = f.read(&path);
    let encrypted = Parts::of(&file).unwrap().encrypted;
    let opens = |key: &KeyBytes| {
        let keys = [RepositoryKey::new(&key.0), file_key(key, &path)];
        keys.iter()
            .flatten()
            .any(|key| key.decrypt(encrypted).is_some())
    };
    assert!(opens(&f.key) && !opens(&f.destination.key));
    for name in ["data", ".images", STATE_FOLDER, &path] {
        assert!(!opens(&repository_access(&f.destination, name).master_key));
    }
    assert!(!model::validate::is_volume_name(STATE_FOLDER));
}

/// Stored states depend on these bytes.
#[test]
fn the_derivation_of_keys_stays_the_same() {
    let key = derive_key(PASSPHRASE, &[7; SALT_BYTES]).unwrap();
    assert_eq!(
        notation::text::hex(&check_of(&key)),
        "5232e088bfa0c3eafc3643301842f950"
    );
}

#[tokio::test]
async fn a_directory_that_is_not_the_shared_one_gets_no_state() {
    let f = Fixture::new().await;
    fs::remove_file(f.dir.path().join(".salt")).unwrap();
    let refusal = f.store("abc", 1).await.unwrap_err().0;
    assert!(refusal.contains("mount the same share"), "{refusal}");
    assert_eq!(f.dir.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_burst_of_deploys_displaces_neither_earlier_days_nor_the_states_of_others() {
    let f = Fixture::new().await;
    let (foreign, future) = (f.store("xyz", 0).await, f.store("abc", 999 * DAY).await);
    let daily = (1..=40).map(|day| day * DAY);
    for seconds in daily.chain((1..=60).map(|second| 41 * DAY + second)) {
        f.store("abc", seconds).await.unwrap();
        f.folder().prune_states("abc", seconds).await.unwrap();
    }
    let left = f.folder().states().await.unwrap();
    let [first, own @ .., last] = &left[..] else {
        panic!("{left:?}");
    };
    assert_eq!(
        (&first.name, &last.name),
        (&foreign.unwrap(), &future.unwrap())
    );
    let daily = (12..=40).map(|day| day * DAY);
    let expected = daily.chain((41..=60).map(|second| 41 * DAY + second));
    assert_eq!(
        Vec::from_iter(own.iter().map(|it| it.seconds)),
        Vec::from_iter(expected)
    );
}
