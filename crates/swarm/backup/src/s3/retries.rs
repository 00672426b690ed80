//! Which failed requests are sent again, and for how long.

use super::answer;
use backoff::Backoff;
use reqwest::StatusCode;
use std::time::Duration;

/// How often a client that is not patient sends a request to a server that is overloaded or failing. The number is small,
/// because a person waits for the result.
const ATTEMPTS: u32 = 4;
/// How often a patient client tries a server that has never answered, which probably has a wrong address.
const UNREACHED_ATTEMPTS: u32 = 6;
/// How long a patient client repeats a request. It outlasts throttling and a reboot of the server, and is within the
/// 10 minutes that a repository's lock leaves for a change.
const PATIENCE: Duration = Duration::from_secs(5 * 60);
/// The pause before the second attempt. It doubles each time, so the counted attempts take 3.5 s and 15.5 s.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause, and so how long after the server's recovery the work goes on.
const MAX_PAUSE: Duration = Duration::from_secs(15);

/// The settings of one client.
#[derive(Clone, Copy)]
pub(crate) struct Retries {
    pub(crate) is_patient: bool,
    pub(super) first_pause: Duration,
}

/// How an attempt has failed.
#[derive(Clone, Copy)]
pub(super) enum Fault {
    /// The server has answered with an error that [passes].
    Busy,
    /// There is no complete answer, but the server has given this client one before.
    Lost,
    /// The server has never given this client a complete answer.
    Unreached,
}

/// Whether the same request may succeed later.
pub(super) fn passes(status: StatusCode, xml: &str) -> bool {
    match status {
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => true,
        StatusCode::BAD_REQUEST | StatusCode::CONFLICT => answer::is_transient(xml),
        StatusCode::NOT_IMPLEMENTED | StatusCode::INSUFFICIENT_STORAGE => false,
        _ => status.is_server_error(),
    }
}

impl Retries {
    pub(super) const FEW: Retries = Retries {
        is_patient: false,
        first_pause: FIRST_PAUSE,
    };

    pub(super) fn backoff(self) -> Backoff {
        Backoff::new(self.first_pause, MAX_PAUSE)
    }

    /// Whether to try again after this many `attempts`. `failing` is the time since the first of them failed.
    pub(super) fn repeats(self, fault: Fault, attempts: u32, failing: Duration) -> bool {
        match (self.is_patient, fault) {
            (false, Fault::Busy) => attempts < ATTEMPTS,
            (false, _) => false,
            (true, Fault::Unreached) => attempts < UNREACHED_ATTEMPTS,
            (true, _) => failing < PATIENCE,
        }
    }
}
