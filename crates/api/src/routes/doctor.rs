//! `/swarm/doctor`: probes the hosts, and adds the list of problems.

use crate::body::{Body, json};
use crate::router::Call;
use crate::{Api, ApiError, filter};
use api_types::starling as types;
use http::Response;
use model::control::{ControlError, Query, Selector};
use model::doctor::{Diagnosis, Finding};
use model::problem::{Problem, Severity};
use problems::{Kind, reported_check};

/// Route `swarm.doctor`: Looks for problems between the hosts, and adds those of `GET /swarm/problems`. It takes some seconds, and changes nothing.
/// - Response 200 (`starling::Diagnosis`)
pub(crate) async fn examine(call: Call) -> Result<Response<Body>, ApiError> {
    let found = call.api.swarm.query(Query::Diagnosis).await?;
    let missing = || ControlError::Unavailable("the leader has sent no diagnosis".into());
    let mut diagnosis = found.diagnosis.ok_or_else(missing)?;
    let mut all = Vec::new();
    match costly_templates(&call.api).await {
        Ok(found) => all.extend(found),
        Err(error) => diagnosis.unchecked.push(format!("limits: {error}")),
    }
    let unlisted = all.into_iter().map(|it| types::Finding {
        id: String::new(),
        ..listed(it)
    });
    let list = super::problems::query(&call.api).await?;
    if list.omitted > 0 {
        diagnosis.unchecked.push(format!(
            "{} further problems, which the list omits",
            list.omitted
        ));
    }
    let mut diagnosis = convert(diagnosis);
    diagnosis.findings.extend(unlisted);
    diagnosis.noticed = problems::noticed(&list.problems);
    merge(&mut diagnosis, list.problems);
    Ok(json(&diagnosis))
}

async fn costly_templates(api: &Api) -> Result<Vec<Problem>, ControlError> {
    let services = super::claims::query_with_timeout(api, Query::Services(Selector::All))
        .await?
        .services;
    let examine = move || {
        services
            .iter()
            .filter_map(|it| problems::costly_templates(it))
            .collect()
    };
    Ok(filter::apply(true, examine).await)
}

/// Adds the list to what the probes have found.
fn merge(diagnosis: &mut types::Diagnosis, all: Vec<Problem>) {
    for problem in problems::by_cause(all) {
        let (node, counts) = (problem.node.clone(), problem.counts());
        let is_finding = Kind::of(&problem).is_some_and(Kind::is_finding);
        // A host's answer to the probes is newer than its last report, but has no notes.
        let is_superseded = counts
            && reported_check(&problem).is_some()
            && diagnosis
                .hosts
                .iter()
                .any(|it| *it == node || problem.hosts.contains(it));
        let new = listed(problem);
        // A probe's finding about the same host has more details. It has the node's ID if the name is not unique.
        let same = diagnosis.findings.iter_mut().find(|it| {
            !node.is_empty()
                && it.id.is_empty()
                && it.check == new.check
                && (it.to == new.to || it.to.contains(&node))
        });
        match same {
            Some(same) => same.id = new.id,
            None if is_superseded => {}
            None if counts && is_finding => diagnosis.findings.push(new),
            None if counts => diagnosis.other_problems.push(new),
            None => diagnosis.notes.push(new),
        }
    }
    diagnosis
        .findings
        .sort_by_key(|it| it.severity != Severity::Error.name());
}

fn listed(it: Problem) -> types::Finding {
    types::Finding {
        id: it.id(),
        severity: it.severity.name().into(),
        check: reported_check(&it)
            .or(Kind::of(&it).map(Kind::check))
            .unwrap_or("swarm")
            .into(),
        from: Vec::new(),
        to: it.hosts,
        problem: it.text,
        remedy: it.remedy,
    }
}

fn convert(diagnosis: Diagnosis) -> types::Diagnosis {
    types::Diagnosis {
        hosts: diagnosis.hosts,
        checked: diagnosis.checked,
        findings: diagnosis.findings.into_iter().map(finding).collect(),
        not_checked: diagnosis.unchecked,
        ..types::Diagnosis::default()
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
        id: String::new(),
    }
}
