//! What `route ls` says about certificates.

use super::super::Statuses;
use crate::clock::wall;
use model::cluster::JoinSecret;
use model::route::Route;
use model::secret_or_config::SecretOrConfigData;
use model::site_certificate::{
    CertificateSource, CertificateStatus, OrderFailure, SiteCertificate,
};
use model::snapshot::Snapshot;
use model::{Change, Cluster, Proposal, SecretOrConfig, SecretOrConfigSpec, ServiceSpec};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

const DAY: Duration = Duration::from_secs(24 * 3600);
const DIRECTORY: &str = "https://ca.internal/directory";

/// The status of one route after `days`, in a state that `edit` has changed. Its secret has the ID `s`.
fn status(
    url: &str,
    days: i64,
    edit: impl FnOnce(&mut Cluster, &mut Snapshot),
) -> Option<CertificateStatus> {
    let text = format!("{url},redirect=https://elsewhere.org");
    let mut route = Route::parse("", &text).unwrap();
    let spec = Arc::new(ServiceSpec {
        name: "web".into(),
        ..ServiceSpec::default()
    });
    let mut cluster = Cluster {
        id: "c".into(),
        meta: Default::default(),
        spec: Default::default(),
        ca: pki::sites::create_ca().unwrap(),
        trust: Default::default(),
        users: Default::default(),
        backups: Default::default(),
        volume_backups: Default::default(),
        receivers: Vec::new(),
        reboots: Default::default(),
        encryption: Default::default(),
        routing: Default::default(),
        worker_token: JoinSecret("w".into()),
        manager_token: JoinSecret("m".into()),
        tokens: Vec::new(),
    };
    let id = "web".into();
    let proposal = Proposal {
        request: None,
        at: wall(),
        changes: vec![Change::CreateService { id, spec }],
    };
    let mut store = Store::new();
    assert_eq!(store.apply(1, &[proposal]).outcomes, [Ok(())]);
    let mut all = store.snapshot();
    if let Some(secret) = &mut route.cert {
        secret.id = Some("s".into());
    }
    Arc::make_mut(&mut Arc::make_mut(&mut all.services[0]).spec).routes = vec![route.clone()];
    edit(&mut cluster, &mut all);
    all.cluster = Some(Arc::new(cluster));
    let now = model::Timestamp(wall().0 + days * DAY.as_nanos() as i64);
    Statuses::new(&Store::restore(all), now).of(&route)
}

#[test]
fn an_internal_certificate_for_a_public_name_is_a_problem_unless_it_was_asked_for() {
    let problem = |url| status(url, 0, |_, _| {}).unwrap().problem;
    assert!(problem("https://shop.com").contains("`starling swarm update --acme-email ADDRESS`"));
    assert!(problem("https://*.shop.com").contains("cert=SECRET"));
    assert_eq!(problem("https://shop.com,issuer=internal"), "");
    assert_eq!(problem("https://shop.internal"), "");
    assert_eq!(status("http://shop.com", 0, |_, _| {}), None);
}

#[test]
fn a_name_says_what_it_waits_for() {
    let now = wall();
    let ordered = |suspended, site: SiteCertificate| {
        let edit = |cluster: &mut Cluster, all: &mut Snapshot| {
            cluster.spec.routing.acme_directory = DIRECTORY.into();
            cluster.routing.suspended = suspended;
            let host = "shop.com".into();
            all.site_certificates = vec![Arc::new(SiteCertificate { host, ..site })];
        };
        status("https://shop.com", 0, edit).unwrap()
    };
    let mut site = SiteCertificate::default();
    let first = ordered(false, site.clone());
    assert_eq!(
        (first.source, &*first.problem),
        (CertificateSource::Acme, "")
    );
    assert!(ordered(true, site.clone()).problem.contains("route resume"));
    site.history = vec![now; 5];
    let limited = ordered(false, site.clone());
    assert!(limited.problem.contains("5 certificates") && limited.retry_at > Some(now + DAY));
    site.history.clear();
    for directory in [DIRECTORY, ""] {
        site.failure = Some(OrderFailure {
            count: 1,
            at: now,
            retry_at: now + DAY,
            directory: directory.into(),
            reason: "refused".into(),
        });
        let failed = ordered(false, site.clone());
        assert_eq!(
            (&*failed.problem, failed.retry_at),
            ("refused", Some(now + DAY))
        );
    }
}

#[test]
fn a_certificate_ends_soon_in_proportion_and_the_swarm_s_own_does_not_count_for_acme() {
    let found = |directory: &str, lifetime: Duration, left: Duration| {
        let not_after = wall() + left;
        let issued = model::site_certificate::Issued {
            not_before: not_after - lifetime,
            not_after,
            directory: directory.into(),
            ..Default::default()
        };
        let edit = |cluster: &mut Cluster, all: &mut Snapshot| {
            cluster.spec.routing.acme_directory = DIRECTORY.into();
            let (host, issued) = ("shop.com".into(), Some(issued));
            all.site_certificates = vec![Arc::new(SiteCertificate {
                host,
                issued,
                ..Default::default()
            })];
        };
        status("https://shop.com", 0, edit).unwrap()
    };
    for (lifetime, margin) in [(90 * DAY, 14 * DAY), (6 * DAY, DAY), (DAY, DAY / 6)] {
        assert!(found(DIRECTORY, lifetime, margin).ends_soon);
        assert!(!found(DIRECTORY, lifetime, margin + DAY / 24).ends_soon);
    }
    assert_eq!(found("", 90 * DAY, 80 * DAY).not_after, None);
}

#[test]
fn the_faults_of_a_secret_are_named() {
    let ca = pki::sites::create_ca().unwrap();
    let issued = pki::sites::issue(&ca, "*.shop.com").unwrap();
    let good = format!("{}{}", issued.chain_pem, issued.key.0);
    let mismatched = format!("{}{}", issued.chain_pem, ca.key_pem);
    for (host, data, days, fault) in [
        ("a.shop.com", Some(&*good), 75, ""),
        ("a.shop.com", Some(&*good), 77, "expires within 14 days"),
        ("a.shop.com", Some(&*good), 88, "expires within 14 days"),
        ("a.shop.com", Some(&*good), 91, "has expired"),
        (
            "a.shop.com",
            Some(&*good),
            -2,
            "is not valid yet (only from 2",
        ),
        ("shop.com", Some(&*good), 0, "does not cover shop.com"),
        ("a.shop.com", Some(&*mismatched), 0, "does not belong"),
        ("a.shop.com", Some("text"), 0, "needs from 1 to 16"),
        ("a.shop.com", None, 0, "secret own does not exist"),
    ] {
        let secret = data.map(|data| SecretOrConfig {
            id: "s".into(),
            kind: model::SecretOrConfigKind::Secret,
            meta: Default::default(),
            spec: Arc::new(SecretOrConfigSpec {
                name: "own".into(),
                data: SecretOrConfigData(data.as_bytes().into()),
                ..SecretOrConfigSpec::default()
            }),
        });
        let url = format!("https://{host},cert=own");
        let found = status(&url, days, |_, all| {
            all.secrets_and_configs.extend(secret.map(Arc::new))
        });
        let found = found.unwrap();
        assert!(found.problem.contains(fault), "{found:?}");
        assert_eq!(found.problem.is_empty(), fault.is_empty());
        assert_eq!(found.ends_soon, days > 87);
        assert_eq!(found.not_after, (days > 0).then_some(issued.not_after));
    }
}

#[test]
fn a_certificate_that_is_not_valid_yet_is_reported() {
    let edit = |cluster: &mut Cluster, all: &mut Snapshot| {
        let mut issued = pki::sites::issue(&cluster.ca, "shop.internal").unwrap();
        issued.not_before = wall() + DAY;
        all.site_certificates = vec![Arc::new(SiteCertificate {
            host: "shop.internal".into(),
            issued: Some(issued),
            ..SiteCertificate::default()
        })];
    };
    let problem = |days| status("https://shop.internal", days, edit).unwrap().problem;
    assert!(problem(0).contains("not valid yet"));
    assert_eq!(problem(2), "");
}
