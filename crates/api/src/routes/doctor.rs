//! `/swarm/doctor`: diagnoses problems between hosts.

use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::starling as types;
use http::Response;
use model::control::{ControlError, Query};
use model::doctor::{Diagnosis, Finding};

/// Route `swarm.doctor`: Looks for problems between the hosts. It takes some seconds, and changes nothing.
/// - Response 200 (`starling::Diagnosis`)
pub(crate) async fn examine(call: Call) -> Result<Response<Body>, ApiError> {
    let found = call.api.swarm.query(Query::Diagnosis).await;
    let diagnosis = match found {
        Ok(found) => found.diagnosis,
        // The query has no arguments, so this error means that the leader does not know the query.
        Err(ControlError::InvalidArgument(_)) => None,
        Err(error) => return Err(error.into()),
    };
    let mut diagnosis = diagnosis.ok_or_else(|| {
        let text = "the leader's version of Starling is older and cannot examine hosts: upgrade all managers";
        ControlError::Unimplemented(text.into())
    })?;
    match super::claims::findings(&call.api).await {
        Ok(findings) => diagnosis.findings.extend(findings),
        Err(error) => diagnosis.unchecked.push(format!("volume claims: {error}")),
    }
    match super::held_back::all_findings(&call.api).await {
        Ok(findings) => drop(diagnosis.findings.splice(0..0, findings)),
        Err(error) => diagnosis.unchecked.push(format!("limits: {error}")),
    }
    match super::backup::state(&call.api).await {
        Ok((cluster, nodes)) => {
            (diagnosis.findings).extend(super::backup::findings(&cluster, &nodes))
        }
        Err(error) => diagnosis.unchecked.push(format!("backups: {error}")),
    }
    Ok(json(&convert(diagnosis)))
}

fn convert(diagnosis: Diagnosis) -> types::Diagnosis {
    types::Diagnosis {
        hosts: diagnosis.hosts,
        checked: diagnosis.checked,
        findings: diagnosis.findings.into_iter().map(finding).collect(),
        not_checked: diagnosis.unchecked,
        notes: diagnosis.notes.into_iter().map(note).collect(),
    }
}

fn note(note: Finding) -> types::Finding {
    types::Finding {
        severity: "note".into(),
        ..finding(note)
    }
}

fn finding(finding: Finding) -> types::Finding {
    let severity = if finding.severe { "error" } else { "warning" };
    types::Finding {
        severity: severity.into(),
        check: finding.check,
        from: finding.from,
        to: finding.to,
        problem: finding.problem,
        remedy: finding.remedy,
    }
}
