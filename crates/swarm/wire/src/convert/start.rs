//! The question whether tasks could start on a host.

use super::rules::Required;
use crate::pb::dispatcher as pb;
use model::start::{Answer, Answers, Question};

messages! {
    Question = pb::StartQuestion {
        service, name, labels, spec: Required("the task of a question"), slots, ports, registry_auth, registry_age,
    }
    Answer = pb::StartAnswer { obstacle, doubt, has_image, registry, registry_error, empty, special, busy_ports }
    Answers = pb::StartAnswers { all, keeps_own_backups }
}
