//! Pulls a manager's copy of an image without filling the disk that holds the Raft log.

use images::{Auth, Images, Progress, ProgressMessage};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

/// The disk space for each downloaded byte: the blob is kept, and unpacks to about three times its size.
const SPACE_PER_BYTE: u64 = 4;
/// The longest time between two measurements of the disk, because a layer can unpack to far more than is usual.
const MEASURE_EVERY: Duration = Duration::from_millis(200);

/// Concurrent pulls would each count on the same free space.
static TURN: Mutex<()> = Mutex::const_new(());

/// Gives up as soon as the missing layers prove too large, which is when their downloads begin.
pub(super) async fn if_it_fits(
    images: &Images,
    image: &str,
    auth: Option<Auth>,
) -> Result<(), String> {
    let _turn = TURN.lock().await;
    let spare = || {
        images
            .spare_room()
            .map_err(|error| format!("cannot measure the disk: {error}"))
    };
    let at_first = spare()?;
    let (sizes, mut known) = watch::channel(BTreeMap::<String, u64>::new());
    let listener = sizes.clone();
    let progress = Progress::new(move |message: ProgressMessage| {
        if let (Some(layer), Some(size)) = (message.id, message.total) {
            listener.send_if_modified(|all| all.insert(layer, size).is_none());
        }
    });
    let too_large = async {
        loop {
            let fits = fits(&sizes.borrow(), at_first);
            if !fits || spare()? == 0 {
                return Err("the disk has too little room for a copy: free some space, or give the service the label starling.image.share=false".to_owned());
            }
            drop(timeout(MEASURE_EVERY, known.changed()).await);
        }
    };
    tokio::select! {
        biased;
        refused = too_large => refused,
        pulled = images.pull(image, auth, None, progress) => pulled.map(drop).map_err(|error| error.to_string()),
    }
}

fn fits(layers: &BTreeMap<String, u64>, room: u64) -> bool {
    let bytes = layers.values().copied().fold(0, u64::saturating_add);
    bytes.saturating_mul(SPACE_PER_BYTE) <= room
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_layers_count_at_their_unpacked_size() {
        let layers = |size| BTreeMap::from([("a".to_owned(), 10), ("b".to_owned(), size)]);
        assert!(fits(&layers(15), 100));
        assert!(!fits(&layers(16), 100));
        assert!(!fits(&layers(u64::MAX), 100));
    }
}
