//! The manifests that were fetched last. Docker Hub counts each GET of a manifest as a pull, but no HEAD. So a manifest that
//! is kept is only confirmed by a HEAD, which also shows that the caller may still read it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use crate::digest::Digest;
use crate::repository::Document;

/// The bytes that are kept. Real manifests have up to 10 KiB.
const MAX_BYTES: usize = 4 << 20;
/// The number of manifests that are kept, so that small ones are limited too.
const MAX_COUNT: usize = 1000;

/// Each manifest with the URL of its repository, oldest first. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Manifests(Arc<Mutex<VecDeque<(String, Document)>>>);

impl Manifests {
    /// The manifest with this digest or, without one, any of the repository.
    pub(crate) fn get(&self, repository: &str, digest: Option<&Digest>) -> Option<Document> {
        let all = isolation::lock(&self.0);
        let mut own = all.iter().filter(|it| it.0 == repository).map(|it| &it.1);
        own.find(|it| digest.is_none_or(|digest| it.digest == *digest))
            .cloned()
    }

    pub(crate) fn keep(&self, repository: String, manifest: &Document) {
        let mut all = isolation::lock(&self.0);
        all.retain(|it| it.0 != repository || it.1.digest != manifest.digest);
        all.push_back((repository, manifest.clone()));
        let size = |it: &(String, Document)| it.1.bytes.len() + it.1.media_type.len();
        while all.len() > MAX_COUNT || all.iter().map(size).sum::<usize>() > MAX_BYTES {
            all.pop_front();
        }
    }
}
