//! The existing stacks that a user's names and patterns cover.

use api_types::stack::StackSummary;
use client::{Error, Result};
use console::session::Session;
use std::io::IsTerminal;

/// The stacks with these names or patterns; `None` from Docker's daemon, or if the user may not list them.
///
/// # Errors
/// When the daemon cannot answer.
pub async fn summaries(session: &Session, names: &[String]) -> Result<Option<Vec<StackSummary>>> {
    match session
        .client
        .get("/stacks", &[("names", &names.join(","))])
        .await
    {
        Err(Error::Api {
            status: 403 | 404, ..
        }) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Says which existing stacks the user is about to get. With the mark, it asks a person about them, unless some are
/// `confirmed` already. Returns the confirmed ones as the request names them, which the leader checks.
pub(super) async fn review(
    session: &mut Session,
    user: &str,
    granted: &[String],
    is_marked: bool,
    confirmed: &[String],
) -> Result<Option<String>> {
    let mut confirmed = confirmed.to_vec();
    let has_pattern = granted.iter().any(|it| it.ends_with('*'));
    if has_pattern || (is_marked && !granted.is_empty()) {
        let found = summaries(session, granted).await?;
        if is_marked && found.is_none() {
            return Err(Error::Failed(
                "--disposable needs Starling's daemon, and an admin's rights".into(),
            ));
        }
        let existing = found.into_iter().flatten().filter(|it| it.services > 0);
        let is_news = |it: &StackSummary| match is_marked {
            true => !it.disposable,
            false => !granted.contains(&it.name),
        };
        let names = Vec::from_iter(existing.filter(is_news).map(|it| it.name));
        if !names.is_empty() {
            let list = names.join(", ");
            (session.console).line_err(format!(
                "WARNING: the stacks of {user} include these existing ones: {list}"
            ));
            let asks = session.console.terminal && std::io::stdin().is_terminal();
            if is_marked && confirmed.is_empty() && asks {
                let warning = "They become disposable: they get no more backups or standbys, and 'stack rm' deletes the volumes that they create from now on.";
                if !console::confirm::confirmed(session, warning)? {
                    return Err(Error::Failed("nothing was changed".into()));
                }
                confirmed = names;
            }
        }
    }
    Ok((!confirmed.is_empty()).then(|| confirmed.join(",")))
}
