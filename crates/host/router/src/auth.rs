//! Basic authentication against the output of `htpasswd`.

use crate::page::Failure;
use base64::prelude::{BASE64_STANDARD, Engine};
use model::route::htpasswd;
use ring::hmac;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Semaphore;

/// How many password checks of one client may wait or run. One browser can begin a hundred at once.
const MAX_WAITING: usize = 128;
/// How many clients may have checks waiting. A new client waits for one check of each of the others.
const MAX_CLIENTS: usize = 128;

struct User {
    hash: String,
    /// The keyed hash of the last password that was right.
    accepted: Mutex<Option<hmac::Tag>>,
}

/// The users of one secret.
pub(crate) struct Users {
    by_name: BTreeMap<String, User>,
    /// The costliest hash. Unknown users are checked against it, so that the time does not tell who exists.
    decoy: String,
    key: hmac::Key,
}

pub(crate) struct Credentials {
    pub(crate) user: String,
    password: Vec<u8>,
}

impl Credentials {
    /// Reads the value of `Authorization`.
    pub(crate) fn parse(value: &[u8]) -> Option<Credentials> {
        let encoded =
            routes::fields::begins_with(value, "basic ").then(|| &value["basic ".len()..])?;
        let mut user = BASE64_STANDARD.decode(encoded.trim_ascii()).ok()?;
        let password = user.split_off(user.iter().position(|it| *it == b':')? + 1);
        user.pop();
        Some(Credentials {
            user: String::from_utf8(user).ok()?,
            password,
        })
    }
}

impl Users {
    /// Parses a secret in the format of `htpasswd`. The error is for users, and quotes nothing of the secret.
    pub(crate) fn parse(data: &[u8]) -> Result<Users, String> {
        let entries = htpasswd::read(data)?;
        let costliest = entries.iter().max_by_key(|it| it.cost);
        let decoy = costliest.map(|it| it.hash.clone()).unwrap_or_default();
        let mut by_name = BTreeMap::new();
        for entry in entries {
            by_name.entry(entry.name).or_insert(User {
                hash: entry.hash,
                accepted: Mutex::new(None),
            });
        }
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &ring::rand::SystemRandom::new());
        let key = key.map_err(|_| "the kernel gave no random numbers")?;
        Ok(Users {
            by_name,
            decoy,
            key,
        })
    }

    /// Whether these credentials were right before.
    pub(crate) fn remembers(&self, given: &Credentials) -> bool {
        let user = self.by_name.get(&given.user);
        let accepted = user.and_then(|it| *isolation::lock(&it.accepted));
        // The keyed hash is computed for unknown users too, so that the time does not tell who exists.
        let tag = accepted.as_ref().map_or(&[][..], AsRef::as_ref);
        hmac::verify(&self.key, &given.password, tag).is_ok()
    }

    fn verify(&self, given: &Credentials) -> bool {
        let user = self.by_name.get(&given.user);
        let hash = user.map_or(&self.decoy, |it| &it.hash);
        let bcrypt = |hash| bcrypt::verify(&given.password, hash).unwrap_or(false);
        // A check of the quick apr1 hash is followed by one of the decoy. In a file that also has bcrypt hashes, a quick
        // answer would reveal that the user exists.
        let apr1 = crate::apr1::verify(&given.password, hash).inspect(|_| _ = bcrypt(&self.decoy));
        let is_right = apr1.unwrap_or_else(|| bcrypt(hash));
        let Some(user) = user.filter(|_| is_right) else {
            return false;
        };
        *isolation::lock(&user.accepted) = Some(hmac::sign(&self.key, &given.password));
        true
    }
}

/// Checks passwords on blocking threads, so that bcrypt delays no connection. It uses at most half as many threads as serve
/// connections, and clients take turns.
pub(crate) struct Verifier {
    queues: Mutex<BTreeMap<IpAddr, Weak<Semaphore>>>,
    running: Arc<Semaphore>,
}

impl Verifier {
    pub(crate) fn new(threads: usize) -> Verifier {
        Verifier {
            queues: Mutex::default(),
            running: Arc::new(Semaphore::new(threads.div_ceil(2))),
        }
    }

    /// Joins the queue of `client`, which lets one check pass at a time. Returns `None` if too many checks or clients are
    /// waiting.
    fn enqueue(&self, client: IpAddr) -> Option<Arc<Semaphore>> {
        let client = routes::admission::client(client);
        let mut queues = isolation::lock(&self.queues);
        if let Some(queue) = queues.get(&client).and_then(Weak::upgrade) {
            return (Arc::strong_count(&queue) <= MAX_WAITING).then_some(queue);
        }
        queues.retain(|_, it| it.strong_count() > 0);
        if queues.len() >= MAX_CLIENTS {
            return None;
        }
        let queue = Arc::new(Semaphore::new(1));
        queues.insert(client, Arc::downgrade(&queue));
        Some(queue)
    }

    /// The user's name, if the password is right.
    pub(crate) async fn verify(
        &self,
        client: IpAddr,
        users: Arc<Users>,
        given: Credentials,
    ) -> Result<String, Failure> {
        let queue = self.enqueue(client).ok_or(Failure::TooManyRequests)?;
        let turn = queue.acquire_owned().await.map_err(|_| Failure::NoUsers)?;
        let running = self
            .running
            .clone()
            .acquire_owned()
            .await
            .map_err(|_| Failure::NoUsers)?;
        let check = isolation::spawn_blocking(move || {
            // The check goes on if the client leaves, so it holds the permits.
            let _permits = (turn, running);
            (users.remembers(&given) || users.verify(&given)).then_some(given.user)
        });
        check
            .await
            .map_err(|_| Failure::NoUsers)?
            .ok_or(Failure::Unauthorized)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_fills_only_its_own_queue() {
        let verifier = Verifier::new(1);
        let enqueue = |number: usize| verifier.enqueue(IpAddr::from([10, 0, 0, number as u8]));
        let mut places = Vec::from_iter((0..MAX_WAITING).map(|_| enqueue(0).unwrap()));
        assert!(enqueue(0).is_none());
        places.extend((1..MAX_CLIENTS).map(|number| enqueue(number).unwrap()));
        assert!(enqueue(MAX_CLIENTS).is_none());
        places.clear();
        assert!(enqueue(MAX_CLIENTS).is_some() && enqueue(0).is_some());
    }
}
