//! `/audit`: the records of the cluster's log or of this host's.

use super::logs::point;
use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::Timestamp;
use api_types::audit::{AuditList, AuditRecord};
use http::Response;
use model::control::Query;

/// Route `system.audit`: Returns the records of an audit log.
/// - Query `scope` (`String`): `swarm` or `local`. The default is `swarm` on a manager.
/// - Query `since` (`String`): The earliest time, as for events.
/// - Query `until` (`String`): The latest time, as for events.
/// - Query `user` (`String`): Only the records of this user.
/// - Response 200 (`audit::AuditList`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let since = point(call.query.get("since"))?.map_or(i64::MIN, |at| at.0);
    let until = point(call.query.get("until"))?.map_or(i64::MAX, |at| at.0);
    let user = call.query.get("user").to_owned();
    let wanted = move |record: &AuditRecord| {
        (since..=until).contains(&record.time.unix_nanos())
            && (user.is_empty() || record.user == user)
    };
    let api = &call.api;
    let scope = match call.query.get("scope") {
        "" if api.swarm.local().control_available => "swarm",
        "" => "local",
        scope => scope,
    };
    let records = match scope {
        "local" => api.audit.read(wanted).await.map_err(|error| {
            ApiError::internal(format!("cannot read this host's audit log: {error}"))
        })?,
        "swarm" => {
            let found = api.swarm.query(Query::Audit).await?;
            let records = found.audit.iter().map(|record| AuditRecord {
                time: Timestamp::from_unix_nanos(record.at.0),
                user: record.user.clone(),
                action: record.action.clone(),
                object: record.object.clone(),
                refused: false,
            });
            records.filter(wanted).collect()
        }
        _ => {
            let text = format!("invalid scope {scope:?}: use swarm or local");
            return Err(ApiError::bad_request(text));
        }
    };
    let scope = scope.into();
    Ok(json(&AuditList { scope, records }))
}
