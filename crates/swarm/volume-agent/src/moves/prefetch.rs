//! Gets the images of a moving volume's tasks before they are stopped, so that no pull lengthens their pause.

use super::Moves;
use images::{Auth, Progress};
use model::volume::moves::Image;

impl Moves {
    /// Gets the images that this node lacks, or says why one cannot be had.
    pub(crate) async fn prefetch(&self, images: &[Image]) -> Result<(), String> {
        for image in images {
            let got = self.get_image(image).await;
            got.map_err(|why| format!("cannot get image {}: {why}", image.reference))?;
        }
        Ok(())
    }

    async fn get_image(&self, image: &Image) -> Result<(), String> {
        let name = image.id.as_deref().unwrap_or(&image.reference);
        if self.engine.images().inspect(name).is_ok() {
            return Ok(());
        }
        let mut why = "no node has it".to_owned();
        if image.id.is_none() {
            let header = image.registry_auth.as_ref().filter(|it| !it.0.is_empty());
            let auth = header.map(|it| Auth::from_header(&it.0)).transpose();
            let auth = auth.map_err(|error| error.to_string())?.flatten();
            match self
                .engine
                .images()
                .pull(name, auth, None, Progress::none())
                .await
            {
                Ok(_) => return Ok(()),
                Err(error) => why = error.to_string(),
            }
        }
        match self.peers.fetch(name, &|_: String| ()).await {
            Ok(Some(_)) => Ok(()),
            Err(error) if image.id.is_some() => Err(error.text),
            _ => Err(why),
        }
    }
}
