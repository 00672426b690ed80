//! Lets concurrent requests for an image share one fetch, which stops when the last of them is dropped.

use crate::{FetchError, Peers};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use images::ImageId;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::watch;

/// A fetch that takes longer is reported to the user. A shorter one is not worth a report to the manager.
const REPORT_AFTER: Duration = Duration::from_millis(500);

type Work = BoxFuture<'static, Result<Option<ImageId>, FetchError>>;

/// The state of a fetch. Its channel closes when the fetch ends.
#[derive(Default)]
pub(crate) struct Stage {
    /// The image, once the leader has named it.
    pub(crate) id: Option<ImageId>,
    /// The ID of the node that is being asked for it.
    pub(crate) source: Option<String>,
    /// What the fetch is doing, for the user.
    pub(crate) text: String,
}

struct Flight {
    work: WeakShared<Work>,
    stage: watch::Receiver<Stage>,
}

/// The fetches in progress, by the ID or reference that was requested.
#[derive(Default)]
pub(crate) struct Flights(Mutex<BTreeMap<String, Flight>>);

impl Flights {
    fn running(&self) -> MutexGuard<'_, BTreeMap<String, Flight>> {
        let mut flights = isolation::lock(&self.0);
        flights.retain(|_, flight| flight.stage.has_changed().is_ok());
        flights
    }

    /// Whether this node is asking `node` for the image.
    pub(crate) fn is_asking(&self, node: &str, id: &ImageId) -> bool {
        self.running().values().any(|flight| {
            let stage = flight.stage.borrow();
            stage.id.as_ref() == Some(id) && stage.source.as_deref() == Some(node)
        })
    }

    /// Completes when this node's present fetch of the image has ended, in whichever way.
    pub(crate) async fn ended(&self, id: &ImageId) {
        // The leader may name this node as a source before its own answer has arrived here.
        let stage = self.running().iter().find_map(|(asked, flight)| {
            let is_it = asked == id.as_str() || flight.stage.borrow().id.as_ref() == Some(id);
            is_it.then(|| flight.stage.clone())
        });
        if let Some(mut stage) = stage {
            while stage.changed().await.is_ok() {}
        }
    }
}

impl Peers {
    /// Gets an image from other nodes, unless this node has it. `image` is an ID, or a reference as a service has it.
    /// Returns `None` if the leader knows of no such image, or does not share the reference.
    ///
    /// # Errors
    /// Fails if no node can send the image.
    pub async fn fetch(
        &self,
        image: &str,
        say: &(dyn Fn(String) + Send + Sync),
    ) -> Result<Option<ImageId>, FetchError> {
        let (mut work, mut stage) = self.join(image);
        let report = async {
            tokio::time::sleep(REPORT_AFTER).await;
            let mut said = String::new();
            loop {
                let text = stage.borrow_and_update().text.clone();
                if text != said {
                    say(text.clone());
                    said = text;
                }
                if stage.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            done = &mut work => done,
            () = report => work.await,
        }
    }

    fn join(&self, image: &str) -> (Shared<Work>, watch::Receiver<Stage>) {
        let mut flights = self.flights.running();
        if let Some(flight) = flights.get(image)
            && let Some(work) = flight.work.upgrade()
        {
            return (work, flight.stage.clone());
        }
        let (sender, stage) = watch::channel(Stage::default());
        let work = crate::fetch::run(self.clone(), image.to_owned(), sender);
        let work = work.boxed().shared();
        let flight = Flight {
            work: work.downgrade().expect("it has not been polled"),
            stage: stage.clone(),
        };
        flights.insert(image.to_owned(), flight);
        (work, stage)
    }
}
