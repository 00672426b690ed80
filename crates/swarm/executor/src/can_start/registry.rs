//! Whether this host has an image, or could pull it. A registry's replies are kept, because it limits its clients' rate.

use engine::Engine;
use images::PullError;
use model::start::{Question, Registry};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// How long a refusal is reused. Somebody may be pushing the image.
const REFUSAL_AGE: Duration = Duration::from_secs(300);
/// The same for an outage, whose end a failover may be waiting for.
const OUTAGE_AGE: Duration = Duration::from_secs(30);
/// When a registry that has not replied counts as out. The request outlasts its question, and answers the next.
const SILENCE: Duration = Duration::from_secs(10);
/// The requests at a time, and the replies that are kept: more than one pass has questions.
const MAX_REQUESTS: usize = 16;
const MAX_KEPT: usize = 4096;

type Reply = (Registry, String);
/// When a request began, and its reply once it has one.
type Request = (Instant, watch::Receiver<Option<Reply>>);

#[derive(Debug)]
pub(super) struct Replies {
    /// By the image and a hash of the credentials.
    requests: Mutex<BTreeMap<(String, u64), Request>>,
    turns: Arc<Semaphore>,
}

impl Default for Replies {
    fn default() -> Replies {
        Replies {
            requests: Mutex::default(),
            turns: Arc::new(Semaphore::new(MAX_REQUESTS)),
        }
    }
}

async fn ask(engine: &Engine, question: &Question) -> Reply {
    let auth = match crate::tasks::auth(question.registry_auth.as_ref()) {
        Ok(auth) => auth,
        Err(error) => return (Registry::Refuses, error.message),
    };
    let found = engine
        .images()
        .find_in_registry(&question.spec.container.image, auth);
    match timeout(SILENCE, found).await {
        Ok(Ok(())) => (Registry::Has, String::new()),
        Ok(Err(PullError::Registry(why))) => (Registry::Fails, why),
        Ok(Err(error)) => (Registry::Refuses, error.to_string()),
        Err(_) => (
            Registry::Fails,
            format!("the registry sent nothing for {SILENCE:?}"),
        ),
    }
}

impl Replies {
    /// Whether this host has the image, and the registry's reply if that matters.
    pub(super) async fn of_image(
        &self,
        engine: &Engine,
        question: &Question,
        deadline: Instant,
    ) -> (bool, Reply) {
        let (pin, name) = (question.spec.pinned_id(), &question.spec.container.image);
        let has_image = engine.images().inspect(pin.unwrap_or(name)).is_ok();
        let matters = pin.is_none() && (!has_image || question.registry_auth.is_some());
        let Some(mut reply) = matters.then(|| self.request(engine, question)).flatten() else {
            return (has_image, Reply::default());
        };
        let reply = timeout_at(deadline, reply.wait_for(Option::is_some)).await;
        let reply = reply.ok().and_then(|it| it.ok()?.clone());
        (has_image, reply.unwrap_or((Registry::Slow, String::new())))
    }

    /// A request that is recent enough. It is a new one if the question allows that.
    fn request(
        &self,
        engine: &Engine,
        question: &Question,
    ) -> Option<watch::Receiver<Option<Reply>>> {
        let mut hasher = DefaultHasher::new();
        question
            .registry_auth
            .as_ref()
            .map(|it| &it.0)
            .hash(&mut hasher);
        let key = (question.spec.container.image.clone(), hasher.finish());
        let mut requests = isolation::lock(&self.requests);
        let is_recent = |(began, reply): &&Request| match (&*reply.borrow(), question.registry_age)
        {
            (None, _) | (Some((Registry::Has, _)), None) => true,
            (Some((Registry::Has, _)), Some(age)) => began.elapsed() < age,
            (Some((Registry::Fails, _)), Some(age)) => began.elapsed() < age.min(OUTAGE_AGE),
            (Some(_), age) => began.elapsed() < age.map_or(REFUSAL_AGE, |it| it.min(REFUSAL_AGE)),
        };
        if let Some((_, reply)) = requests.get(&key).filter(is_recent) {
            return Some(reply.clone());
        }
        question.registry_age?;
        if requests.len() >= MAX_KEPT {
            requests.clear();
        }
        let (sender, reply) = watch::channel(None);
        requests.insert(key, (Instant::now(), reply.clone()));
        let (engine, question, turns) = (engine.clone(), question.clone(), Arc::clone(&self.turns));
        isolation::plain::spawn(async move {
            let _turn = turns.acquire().await;
            if !sender.is_closed() {
                sender.send_replace(Some(ask(&engine, &question).await));
            }
        });
        Some(reply)
    }
}
