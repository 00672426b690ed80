//! Tries the requests of a repository in which buckets differ, so that none is first refused in an emergency.

use super::{ListQuery, Result, S3Folder, wrong};
use reqwest::header::HeaderMap;

/// The sub-folder of the probes. It is always the same, because some servers keep a folder that has become empty.
const FOLDER: &str = ".probe";
/// The size of the large probe. It exceeds the 1 MiB that nginx passes on by default, as most packs do.
const LARGE_BYTES: usize = (1 << 20) + 1;

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn ensure(holds: bool, what: &str) -> Result<()> {
    let text = format!("the server does not {what}, which backups need: use another server");
    holds.then_some(()).ok_or_else(|| wrong(&text))
}

/// Whether the answers to a write and to its deletion show that the deleted version stays. Neither does so alone: a
/// bucket whose versioning is suspended still sets markers, and a server may number the files that it does not keep.
fn keeps_version(written: &HeaderMap, deleted: &HeaderMap) -> bool {
    header(written, "x-amz-version-id").is_some_and(|it| !matches!(it, "" | "null"))
        && header(deleted, "x-amz-delete-marker") == Some("true")
}

impl S3Folder {
    /// Returns whether the bucket has shown that it keeps deleted files as versions. Asking for its setting would need
    /// a further right.
    pub(crate) async fn probe_repository(&self, id: &str) -> Result<bool> {
        let prefix = format!("{FOLDER}/{id}-");
        let names = ["a", "b"].map(|it| format!("{prefix}{it}"));
        let tried = self.write_and_list(&prefix, &names).await;
        let [first, second] = &names;
        let (deleted, other) = (self.delete(first).await, self.delete(second).await);
        let keeps_versions = keeps_version(&tried?, &deleted?);
        other?;
        // A hold deletes files that may be missing, and so does a request that is repeated after a lost answer.
        self.delete(first).await?;
        // Locks rely on this.
        let left = self.list(&prefix).await?;
        ensure(
            left.is_empty(),
            "drop a deleted file from its lists at once",
        )?;
        Ok(keeps_versions)
    }

    /// Returns the headers of the last write of the first file.
    async fn write_and_list(&self, prefix: &str, names: &[String; 2]) -> Result<HeaderMap> {
        let ([first, second], content) = (names, prefix.as_bytes());
        self.put(first, vec![0; LARGE_BYTES]).await?;
        let written = self.put(first, content.into()).await?;
        let read = self.get(first, content.len()).await?;
        ensure(read == content, "replace a file that is written again")?;
        self.put(second, Vec::new()).await?;
        let in_pages = ListQuery {
            page_size: Some(1),
            ..ListQuery::of(prefix)
        };
        let mut files = self.pages(in_pages).await?.files;
        files.sort();
        let expected = [(first, content.len() as u64), (second, 0)];
        ensure(
            files == expected.map(|(name, size)| (name.clone(), Some(size))),
            "list all files with their sizes, page by page",
        )?;
        let folders = self.folders().await?;
        ensure(folders.iter().any(|it| it == FOLDER), "list sub-folders")?;
        Ok(written)
    }
}
