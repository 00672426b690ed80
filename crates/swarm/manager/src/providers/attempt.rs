//! One attempt to reach a goal at a provider, such as moving an address or setting a DNS record.

use super::caller::Caller;
use crate::control::LocalControl;
use crate::notify::send::failed;
use leader::providers::Outcome;
use model::provider::{Goal, ProviderSpec, Purpose};
use provider::{Action, Run, Template};

/// Sends the requests for a goal. A panic over a provider's answer fails only this attempt.
pub(super) async fn make(here: &LocalControl, spec: &ProviderSpec, goal: &Goal) -> Outcome {
    let outcome = isolation::catch_async(send_all(here, spec, goal)).await;
    outcome.map_err(|it| failed(it.to_string()))?
}

pub(super) fn begin<'a>(template: &'a Template, spec: &ProviderSpec, goal: &Goal) -> Run<'a> {
    let (token, name, value) = (("token", &*spec.token.text), &*goal.subject, &*goal.value);
    let (action, kind) = match goal.purpose {
        Purpose::Address => {
            return Run::new(
                template,
                Action::MoveAddress,
                &[token, ("address", name), ("server", value)],
            );
        }
        Purpose::Record => (
            Action::SetRecord,
            if value.contains(':') { "AAAA" } else { "A" },
        ),
        Purpose::Challenge if template.has(Action::AddRecord) => (Action::AddRecord, "TXT"),
        Purpose::Challenge => (Action::SetRecord, "TXT"),
        Purpose::Cleanup | Purpose::Zone => (Action::RemoveRecord, "TXT"),
    };
    let zone = spec.zone_of(name).unwrap_or_default();
    let relative = name.strip_suffix(&format!(".{zone}")).unwrap_or("@");
    let quoted = format!("\"{value}\"");
    let data = if kind == "TXT" { &quoted } else { value };
    let run = Run::new(
        template,
        action,
        &[
            token,
            ("zone", zone),
            ("name", name),
            ("relative", relative),
            ("type", kind),
            ("value", value),
            ("data", data),
        ],
    );
    match goal.purpose {
        Purpose::Zone => run.reading(),
        _ => run,
    }
}

/// Whether this manager still leads, and the goal is still the committed one.
async fn is_current(here: &LocalControl, spec: &ProviderSpec, goal: &Goal) -> bool {
    here.raft.read_barrier().await.is_ok() && {
        let view = here.machine.view();
        let provider = view
            .cluster()
            .and_then(|it| it.routing.provider(&spec.name));
        provider
            .is_some_and(|it| it.spec == *spec && it.calls.iter().any(|call| call.goal == *goal))
    }
}

async fn send_all(here: &LocalControl, spec: &ProviderSpec, goal: &Goal) -> Outcome {
    let template = Template::read(&spec.template).map_err(failed)?;
    let mut run = begin(&template, spec, goal);
    let mut caller = Caller::new(here, spec).await?;
    caller
        .complete(&mut run, || is_current(here, spec, goal))
        .await?;
    Ok(run.is_confirmed())
}
