//! Routes in stacks, and the secrets that they name.

use api_types::service::Service;
use compose::routes;
use compose::stack::{self, Found, Kind, Stack};
use compose::{Project, Texts};

const LABEL: &str = "starling.route";

fn project(file: &str) -> Project {
    super::load(&[("compose.yaml", file)]).unwrap().project
}

fn convert(file: &str) -> Stack {
    let files = Texts::from([("/app/users".to_owned(), "ann:hash".to_owned())]);
    stack::convert(&project(file), &files, &mut Vec::new()).unwrap()
}

fn service(name: &str, route: &str) -> String {
    format!("{name}: {{image: i, deploy: {{labels: {{{LABEL}: '{route}'}}}}}}")
}

#[test]
fn a_label_follows_the_versions_of_a_secret_that_no_container_mounts() {
    // Docker's client passes the label on as it is, so a file for both has the full name.
    for name in ["users", "app_users"] {
        let web = service("web", &format!("https://a,port=80,auth={name},cert=tls"));
        let secrets = "users: {file: users}, tls: {external: true}, unused: {external: true}";
        let stack = convert(&format!("services: {{{web}}}\nsecrets: {{{secrets}}}"));
        let wanted = stack.secrets_and_configs.iter().map(|it| &it.spec.name);
        assert_eq!(Vec::from_iter(wanted), ["tls", "app_users"]);
        let step = |id: &str| {
            let version = ("app_users.v2".to_owned(), id.to_owned());
            let found = Found {
                secrets_and_configs: [((Kind::Secret, "app_users".to_owned()), version)].into(),
                ..Found::default()
            };
            stack::plan(&stack, &found, false).unwrap().steps.remove(0)
        };
        let rotated = "https://a,port=80,auth=app_users.v2,cert=tls";
        assert_eq!(step("").spec.labels[LABEL], rotated);
        assert_eq!(step("id").trial.labels[LABEL], rotated);
        assert_eq!(step("").trial.labels[LABEL], "https://a,port=80,cert=tls");
    }
}

#[test]
fn a_trial_omits_a_route_whose_certificate_does_not_exist_yet() {
    let web = service("web", "https://a,port=80,cert=users");
    let stack = convert(&format!(
        "services: {{{web}}}\nsecrets: {{users: {{file: users}}}}"
    ));
    let name = "app_users".to_owned();
    let found = Found {
        secrets_and_configs: [((Kind::Secret, name.clone()), (name, String::new()))].into(),
        ..Found::default()
    };
    let step = stack::plan(&stack, &found, false).unwrap().steps.remove(0);
    assert!(step.spec.labels.contains_key(LABEL) && !step.trial.labels.contains_key(LABEL));
}

#[test]
fn a_route_moves_in_any_order_and_has_one_service() {
    let with = |a: &str, b: &str| {
        let (a, b) = (service("a", a), service("b", b));
        convert(&format!("services: {{{a}, {b}}}"))
    };
    let services = with("http://x", "http://y").services.into_iter();
    let found = Found {
        services: Vec::from_iter(services.map(|spec| Service {
            spec,
            ..Service::default()
        })),
        ..Found::default()
    };
    let plan = stack::plan(&with("http://z", "https://x/"), &found, false).unwrap();
    let has_route = |at: usize| {
        plan.steps[at]
            .trial_alone(&found)
            .labels
            .contains_key(LABEL)
    };
    assert!(has_route(0) && !has_route(1) && plan.steps[1].trial.labels.contains_key(LABEL));
    assert_eq!(plan.needs_revision, None);
    for b in ["http://z", "http://x"] {
        let plan = stack::plan(&with("http://y", b), &found, false).unwrap();
        assert!(
            plan.needs_revision
                .unwrap()
                .contains("y is routed to app_b")
        );
    }
    let why = stack::plan(&with("http://y", "http://y"), &found, false).unwrap_err();
    assert!(why.to_string().contains("y is routed to app_b"), "{why}");
}

#[test]
fn a_secret_that_only_a_route_names_is_used() {
    let web = service("web", "http://a,auth=users");
    let mut project = project(&format!(
        "services: {{{web}}}\nsecrets: {{users: {{file: a}}, b: {{file: b}}}}"
    ));
    project.drop_unused();
    assert_eq!(Vec::from_iter(project.secrets.keys()), ["users"]);
}

#[test]
fn compose_warns_that_routes_need_a_stack() {
    let project = project(&format!("services: {{{}}}", service("web", "http://a")));
    let mut warnings = Vec::new();
    compose::containers::templates(&project, &Texts::new(), &mut warnings).unwrap();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].message.contains("routes need a stack"));
}

#[test]
fn a_key_has_neither_the_scheme_nor_the_spelling() {
    for text in ["https://Shop.example./api/,port=1", "shop.example/api"] {
        assert_eq!(routes::key(text), "shop.example/api");
    }
    assert_eq!(
        routes::key("http://a.example/,redirect=https://b/"),
        "a.example"
    );
}

#[test]
fn only_options_of_routes_are_renamed() {
    let text = r#"https://a,"header=X:""b"",auth=c",header=Y:",auth=users,"cert=tls""#;
    let mut labels = Texts::from(["starling.route.a", "other"].map(|it| (it.into(), text.into())));
    assert_eq!(Vec::from_iter(routes::secrets(&labels)), ["users", "tls"]);
    routes::rename_secrets(&mut labels, |name| (name == "users").then(|| "v2".into()));
    let renamed = r#"https://a,"header=X:""b"",auth=c",header=Y:",auth=v2"#;
    assert_eq!(labels["starling.route.a"], renamed);
    assert_eq!(labels["other"], text);
}
