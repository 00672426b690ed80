//! The names that a service gets in a stack beside its own.

use compose::stack::{self, Found};
use compose::{Options, Texts};

const FILE: &str = r#"
services:
  db: {image: a, container_name: immich_postgres, networks: [default, proxy, named]}
  web: {image: a, container_name: st_site, links: ["db:base"]}
  mail: {image: a, container_name: smtp, hostname: smtp}
networks: {proxy: {external: true}, named: {name: shared}}
"#;

fn aliases(is_deployer: bool) -> Vec<String> {
    let files = Texts::from([("/app/compose.yaml".into(), FILE.into())]);
    let options = Options {
        working_directory: "/app".into(),
        name: Some("st".into()),
        is_stack: true,
        ..Options::default()
    };
    let project = compose::load(&options, &files).unwrap().project;
    let stack = stack::convert(&project, &files, &mut Vec::new()).unwrap();
    let found = Found {
        is_deployer,
        ..Found::default()
    };
    let plan = stack::plan(&stack, &found, false).unwrap();
    assert_eq!(plan.warnings.len(), usize::from(is_deployer));
    let networks = plan
        .steps
        .iter()
        .flat_map(|it| &it.spec.task_template.networks);
    let mut all =
        Vec::from_iter(networks.map(|it| format!("{}: {}", it.target, it.aliases.join(" "))));
    all.sort();
    all
}

#[test]
fn implied_names_stay_off_networks_that_other_stacks_may_share() {
    let mut expected = [
        "proxy: db",
        "shared: db",
        "st_default: db base immich_postgres",
        "st_default: mail",
        "st_default: web st_site",
    ];
    assert_eq!(aliases(false), expected);
    expected[2] = "st_default: db base";
    assert_eq!(aliases(true), expected);
}
