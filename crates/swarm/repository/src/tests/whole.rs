//! What the backup of a whole copy stores, and what it takes from the previous backup.

use super::bucket::Bucket;
use super::*;

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn equal_files_and_directories_are_stored_once() {
    let bucket = Bucket::start();
    let it = Fixture::at(|_| bucket.1.clone());
    for number in 0..20 {
        fs::create_dir(it.volume.join(format!("empty{number}"))).unwrap();
    }
    it.write("one", noise(1, 9000));
    it.write("two", noise(1, 9000));
    it.back_up().await.unwrap();
    assert_eq!(
        stored_blobs(&it, &bucket),
        4,
        "a file, and three directories"
    );
    // Without the live volume, each file is read again, and gets a new change time.
    let second = it.back_up().await.unwrap();
    assert_eq!(stored_blobs(&it, &bucket), 6);
    assert!(it.content(&second, "two").await == noise(1, 9000));
}

/// The number of blobs in all indexes.
fn stored_blobs(it: &Fixture, bucket: &Bucket) -> usize {
    let key = backup::RepositoryKey::new(&it.access.master_key.0).unwrap();
    let count = |index: &Vec<u8>| {
        let json = zstd::decode_all(&key.decrypt(index).unwrap()[1..]).unwrap();
        String::from_utf8(json).unwrap().matches("offset").count()
    };
    let files = &bucket.state().files;
    let indexes = files.iter().filter(|it| it.0.starts_with("data/index/"));
    indexes.map(|it| count(it.1)).sum()
}

#[tokio::test]
async fn a_second_pass_stores_a_directory_that_the_previous_backup_has_lost() {
    for has_changed in [false, true] {
        let bucket = Bucket::start();
        let it = Fixture::at(|_| bucket.1.clone());
        let back_up = || it.back_up_with(Some(it.volume.clone()), HOUR);
        fs::create_dir(it.volume.join("dir")).unwrap();
        it.write("dir/old", noise(1, 9000));
        back_up().await.unwrap();
        let new = if has_changed { "dir/new" } else { "new" };
        it.write(new, "content");
        // The packs have been read back by then, so only the reading of the directory finds the damage.
        let mut is_intact = true;
        bucket.state().before_request = Some(Box::new(move |request, files| {
            if request.starts_with("GET data/index/") && std::mem::take(&mut is_intact) {
                let packs = files.iter_mut().filter(|it| it.0.starts_with("data/data/"));
                packs.min_by_key(|it| it.1.len()).unwrap().1[40] ^= 1;
            }
        }));
        bucket.state().requests.clear();
        let made = back_up().await.unwrap();
        assert!(made.damage.is_some());
        assert!(it.content(&made, "dir/old").await == noise(1, 9000));
        assert_eq!(it.content(&made, new).await, b"content");
        // Without reliable change times, no two backups share their directories.
        let shares = rooted::has_reliable_times(File::open(&it.volume).unwrap()).unwrap();
        let requests = &bucket.state().requests;
        let passes = requests
            .iter()
            .filter(|it| it.starts_with("PUT data/index/"));
        assert_eq!(passes.count(), if shares && !has_changed { 2 } else { 1 });
    }
}
