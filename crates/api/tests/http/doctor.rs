//! `/swarm/doctor`: problems between hosts.

use crate::start;
use model::doctor::{Diagnosis, Finding};
use serde_json::{Value, json};

#[tokio::test]
async fn findings_are_returned_as_json_with_remedies() {
    let (server, fake) = start();
    let finding = |severe: bool| Finding {
        severe,
        check: "tunnels".into(),
        from: vec!["h1".into()],
        to: vec!["h2".into()],
        problem: "closed".into(),
        remedy: "open it".into(),
    };
    fake.state().diagnosis = Some(Diagnosis {
        hosts: vec!["h1".into(), "h2".into()],
        checked: vec!["clocks".into()],
        findings: vec![finding(true), finding(false)],
        unchecked: vec!["h3: older".into()],
    });
    let response: Value = server.get("/swarm/doctor").await.expect(200).json();
    let finding = |severity: &str| json!({"Severity": severity, "Check": "tunnels", "From": ["h1"], "To": ["h2"], "Problem": "closed", "Remedy": "open it"});
    let expected = json!({
        "Hosts": ["h1", "h2"],
        "Checked": ["clocks"],
        "Findings": [finding("error"), finding("warning")],
        "NotChecked": ["h3: older"],
    });
    assert_eq!(response, expected);
}

#[tokio::test]
async fn a_deployer_gets_only_the_problems_of_its_stacks() {
    let (server, fake, _) = crate::deployers::start().await;
    for stack in ["bank", "shop", ""] {
        let mut problem = problems::Kind::StackMixed.warning(stack, "mixed", "deploy");
        problem.stack = stack.into();
        fake.state().problems.push(problem);
    }
    let response: Value = server.get("/swarm/problems").await.expect(200).json();
    let own = json!({
        "ID": "stack-mixed/shop", "Kind": "stack-mixed", "Subject": "shop", "Severity": "warning",
        "Problem": "mixed", "Remedy": "deploy", "Stack": "shop",
    });
    assert_eq!(response, json!({"Problems": [own], "Omitted": 0}));
}

#[tokio::test]
async fn failing_services_and_repaired_hosts_are_no_findings() {
    let (server, fake) = start();
    fake.state().diagnosis = Some(Diagnosis {
        hosts: vec!["probed".into()],
        ..Diagnosis::default()
    });
    fake.state().problems = vec![problems::Kind::ServiceReplicas.warning("web", "", "")];
    for host in ["probed", "skipped"] {
        let mut it = problems::Kind::HostSetup.warning(&format!("id-{host}/firewall"), "", "");
        (it.node, it.hosts) = (format!("id-{host}"), vec![host.into()]);
        fake.state().problems.push(it);
    }
    let response: Value = server.get("/swarm/doctor").await.expect(200).json();
    let ids = |list: &str| {
        Value::from_iter(
            response[list]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["ID"].clone()),
        )
    };
    assert_eq!(ids("Findings"), json!(["host-setup/id-skipped/firewall"]));
    assert_eq!(ids("OtherProblems"), json!(["service-replicas/web"]));
}
