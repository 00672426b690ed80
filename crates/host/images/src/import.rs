//! `image import`: creates a single-layer image from the tar of a root file system.

use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use tokio::io::AsyncRead;
use tokio_util::io::{StreamReader, SyncIoBridge};

use crate::ImageConfig;
use crate::catalog::Images;
use crate::commit::{self, Commit};
use crate::error::{FormatError, ImportError, StoreError};
use crate::progress::Progress;
use crate::pull::platform::Wanted;
use crate::record::ImageId;

/// The default comment of an imported image.
const DEFAULT_MESSAGE: &str = "Imported from -";

impl Images {
    /// Creates an image from the tar of a root file system, which may be compressed. The image is named
    /// `reference`, if given. On error, nothing is changed.
    pub async fn import(
        &self,
        tar: impl AsyncRead + Send + Unpin + 'static,
        reference: Option<&str>,
        config: ImageConfig,
        message: &str,
    ) -> Result<ImageId, ImportError> {
        let commit = Commit {
            config,
            comment: message.to_owned(),
            reference: reference.map(str::to_owned),
            ..Commit::default()
        };
        self.import_for(tar, commit, None).await
    }

    /// Like [`Images::import_for`], but downloads the tar from a URL.
    pub fn import_url<'a>(
        &'a self,
        url: &'a str,
        mut commit: Commit,
        platform: Option<Wanted>,
        progress: Progress,
    ) -> BoxFuture<'a, Result<ImageId, ImportError>> {
        Box::pin(async move {
            commit.check()?;
            let download = self.registries().download(url).await?;
            progress.line(format!("Downloading from {}", download.url));
            if commit.comment.is_empty() {
                commit.comment = format!("Imported from {}", download.url);
            }
            let meter = progress.meter("archive", "Importing", download.size.unwrap_or(0));
            let mut received = 0;
            let chunks = download.into_stream().inspect_ok(move |chunk| {
                received += chunk.len() as u64;
                meter(received);
            });
            self.import_for(StreamReader::new(Box::pin(chunks)), commit, platform)
                .await
        })
    }

    /// Like [`Images::import`], for `platform`. `None` means the host's platform.
    pub async fn import_for(
        &self,
        tar: impl AsyncRead + Send + Unpin + 'static,
        mut commit: Commit,
        platform: Option<Wanted>,
    ) -> Result<ImageId, ImportError> {
        let _timer = metrics::RECORDED.image_actions.time("import");
        let platform = platform.unwrap_or_else(Wanted::host);
        if platform.os() != "linux" {
            return Err(FormatError::Os(platform.os().to_owned()).into());
        }
        if commit.comment.is_empty() {
            DEFAULT_MESSAGE.clone_into(&mut commit.comment);
        }
        let inner = self.inner.clone();
        let mut tar = SyncIoBridge::new(tar);
        let work =
            isolation::spawn_blocking(move || commit::make(&inner, &mut tar, &commit, &platform));
        work.await
            .unwrap_or_else(|error| Err(StoreError::new("import the image", error.into()).into()))
    }
}
