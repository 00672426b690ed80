//! What `compose up` and `compose down` change, and in which order.

use super::{NOTHING, Shop};
use serde_json::json;

/// The order of the dependencies is neither that of the names nor its reverse.
const CHAIN: &str = "
services:
  app: {image: app, depends_on: [db]}
  db: {image: postgres}
  web: {image: web, depends_on: [app]}
";
const DATA: &str = "
services:
  db: {image: postgres, volumes: ['data:/data', 'archive:/archive'], networks: [default, edge]}
volumes: {data: {}, archive: {external: true}}
networks: {edge: {external: true}}
";

fn running(file: &str) -> Shop {
    let shop = Shop::new(file);
    shop.fake().add("volumes", "archive");
    shop.fake().add("networks", "edge");
    shop.compose("up -d", 0, "Started");
    shop
}

#[test]
fn up_follows_the_dependencies_and_down_reverses_them() {
    let shop = Shop::new(CHAIN);
    assert_eq!(
        shop.compose("up -d", 0, ""),
        [
            "create shop_default",
            "create shop-app-1",
            "create shop-db-1",
            "create shop-web-1",
            "start shop-db-1",
            "start shop-app-1",
            "start shop-web-1"
        ]
    );
    assert_eq!(
        shop.compose("down", 0, ""),
        [
            "stop shop-web-1",
            "remove shop-web-1",
            "stop shop-app-1",
            "remove shop-app-1",
            "stop shop-db-1",
            "remove shop-db-1",
            "remove shop_default"
        ]
    );
}

#[test]
fn unchanged_containers_are_kept_or_started() {
    let shop = running(CHAIN);
    assert_eq!(shop.compose("up -d", 0, "Running"), NOTHING);
    assert_eq!(shop.compose("stop web", 0, ""), ["stop shop-web-1"]);
    assert_eq!(shop.compose("up -d", 0, ""), ["start shop-web-1"]);
}

#[test]
fn a_changed_container_is_removed_only_after_its_replacement_has_started() {
    let shop = running("services: {db: {image: postgres}, web: {image: web}}");
    shop.define("services: {db: {image: postgres}, web: {image: web2}}");
    assert_eq!(shop.compose("up -d --no-recreate", 0, ""), NOTHING);
    assert_eq!(
        shop.compose("up -d", 0, "Recreated"),
        [
            "create 000000000005_shop-web-1",
            "stop shop-web-1",
            "rename shop-web-1",
            "rename 000000000005_shop-web-1",
            "start shop-web-1",
            "remove 000000000006_shop-web-1"
        ]
    );
    assert_eq!(shop.fake().field("shop-web-1", "/Image"), "web2");
}

#[test]
fn the_old_container_runs_on_if_its_replacement_fails() {
    for step in ["create", "start"] {
        let shop = running("services: {web: {image: web}}");
        shop.define("services: {web: {image: web2}}");
        shop.fake().fail(step, 500);
        shop.compose("up -d", 1, "injected failure");
        assert_eq!(shop.fake().names("containers"), ["shop-web-1"]);
        shop.define("services: {web: {image: web}}");
        assert_eq!(shop.compose("up -d", 0, "Running"), NOTHING);
    }
}

#[test]
fn a_service_starts_only_if_its_conditions_are_met() {
    for (image, condition, code, text) in [
        ("healthy", "service_healthy", 0, "Healthy"),
        ("unhealthy", "service_healthy", 1, "shop-db-1 is unhealthy"),
        (
            "unhealthy",
            "service_healthy, required: false",
            0,
            "optional dependency",
        ),
        ("postgres", "service_healthy", 1, "has no healthcheck"),
        ("succeeds", "service_completed_successfully", 0, "Exited"),
        ("fails", "service_completed_successfully", 1, "exit 3"),
    ] {
        let file = "services: {db: {image: IMAGE}, app: {image: app, depends_on: {db: {condition: WHEN}}}}";
        let shop = Shop::new(&file.replace("IMAGE", image).replace("WHEN", condition));
        let changes = shop.compose("up -d", code, text);
        assert_eq!(changes.contains(&"start shop-app-1".to_owned()), code == 0);
    }
}

#[test]
fn a_failed_start_skips_the_dependents_and_the_next_up_continues() {
    let shop = Shop::new(CHAIN);
    shop.compose("create", 0, "");
    shop.fake().fail("start shop-app-1", 500);
    assert_eq!(
        shop.compose("up -d", 1, "shop-app-1: injected failure"),
        ["start shop-db-1"]
    );
    assert_eq!(
        shop.compose("up -d", 0, ""),
        ["start shop-app-1", "start shop-web-1"]
    );
}

#[test]
fn scaling_down_removes_the_highest_numbers() {
    let shop = running("services: {web: {image: web, scale: 3}}");
    assert_eq!(
        shop.compose("scale web=2", 0, ""),
        ["stop shop-web-3", "remove shop-web-3"]
    );
}

#[test]
fn orphans_are_removed_only_on_request_and_only_from_the_own_project() {
    let shop = running("services: {db: {image: postgres}, old: {image: old}, tool: {image: tool}}");
    shop.compose("-p other up -d old", 0, "");
    shop.define("services: {db: {image: postgres}, tool: {image: tool, profiles: [debug]}}");
    assert_eq!(
        shop.compose("up -d", 0, "orphan containers (shop-old-1)"),
        NOTHING
    );
    assert_eq!(
        shop.compose("up -d --remove-orphans", 0, ""),
        ["stop shop-old-1", "remove shop-old-1"]
    );
}

#[test]
fn down_removes_volumes_only_on_request_and_never_external_objects() {
    let shop = running(DATA);
    assert_eq!(
        shop.compose("down", 0, ""),
        ["stop shop-db-1", "remove shop-db-1", "remove shop_default"]
    );
    assert_eq!(shop.compose("down -v", 0, ""), ["remove shop_data"]);
    assert_eq!(shop.fake().names("volumes"), ["archive"]);
    assert_eq!(shop.fake().names("networks"), ["edge"]);
}

#[test]
fn a_volume_that_became_external_is_kept_despite_its_label() {
    let shop = running(DATA);
    shop.define(&DATA.replace("data: {}", "data: {external: true, name: shop_data}"));
    shop.compose("down -v", 0, "");
    assert_eq!(shop.fake().names("volumes"), ["archive", "shop_data"]);
}

#[test]
fn a_failed_read_changes_nothing() {
    for (args, read) in [
        ("up -d", "GET /containers/json"),
        ("up -d", "GET /containers/0"),
        ("up -d", "GET /networks/shop_default"),
        ("up -d", "GET /volumes/shop_data"),
        ("up -d", "GET /images"),
        ("down -v", "GET /containers/json"),
        ("down -v", "GET /networks"),
        ("down -v", "GET /volumes"),
    ] {
        // A command that has failed leaves reads behind, one of which could take the next failure.
        let shop = running(DATA);
        shop.fake().fail(read, 500);
        assert_eq!(shop.compose(args, 1, "injected failure"), NOTHING);
    }
}

#[test]
fn volumes_stay_if_a_container_cannot_be_removed() {
    let shop = running(DATA);
    shop.fake().fail("remove shop-db-1", 500);
    assert_eq!(
        shop.compose("down -v", 1, "injected failure"),
        ["stop shop-db-1"]
    );
}

#[test]
fn bad_input_is_refused_before_the_first_write() {
    for (file, args, text) in [
        (CHAIN, "up -d wbe", "wbe"),
        (CHAIN, "up -d --scale wbe=2", "wbe"),
        (DATA, "up -d", "edge"),
        (
            "services: {a: {image: a, volumes: ['v:/v']}}\nvolumes: {v: {external: true}}",
            "up -d",
            "external",
        ),
        (
            "services: {a: {image: a, depends_on: [b]}, b: {image: b, depends_on: [a]}}",
            "up -d",
            "cycle",
        ),
    ] {
        assert_eq!(Shop::new(file).compose(args, 1, text), NOTHING);
    }
}

#[test]
fn dry_runs_change_nothing() {
    let shop = running(DATA);
    assert_eq!(
        shop.compose("--dry-run up -d --force-recreate", 0, "shop-db-1"),
        NOTHING
    );
    assert_eq!(
        shop.compose("--dry-run down -v", 0, "volume shop_data"),
        NOTHING
    );
}

#[test]
fn a_directory_with_the_same_name_does_not_take_over_the_project() {
    let shop = running(DATA);
    shop.write("copy/shop/compose.yaml", DATA);
    assert_eq!(
        shop.run("compose -f @/copy/shop/compose.yaml up -d", 1, "--adopt"),
        NOTHING
    );
    assert_eq!(
        shop.run("compose -f @/copy/shop/compose.yaml down -v", 1, "--adopt"),
        NOTHING
    );
    shop.compose("down", 0, "");
    assert_eq!(
        shop.run("compose -f @/copy/shop/compose.yaml down -v", 0, "is kept"),
        NOTHING
    );
}

const STACK: &str = "
services:
  db: {image: postgres, volumes: ['data:/data']}
  web: {image: web, depends_on: [db]}
volumes: {data: {}}
networks: {default: {attachable: true}}
";

fn join_swarm(shop: &Shop, is_manager: bool) {
    shop.fake().swarm = Some(json!({"LocalNodeState": "active", "ControlAvailable": is_manager}));
}

#[test]
fn nothing_starts_beside_the_stack_of_the_same_file() {
    let shop = running(STACK);
    shop.compose("stop", 0, "");
    join_swarm(&shop, true);
    shop.deploy("shop", 0, "");
    for command in [
        "run -T --rm web true",
        "up -d",
        "up --plan",
        "create",
        "scale db=2",
        "start",
        "restart",
    ] {
        let advice = "'starling service exec shop_db COMMAND'";
        assert_eq!(shop.compose(command, 1, advice), NOTHING);
    }
    shop.define("services: {other: {image: web}}");
    shop.fake().fail("GET /services", 500);
    assert_eq!(shop.compose("up -d", 1, "injected failure"), NOTHING);
    shop.compose("-p second up -d", 0, "Started");
}

#[test]
fn another_project_joins_a_stacks_volume_or_network_only_on_purpose() {
    let file = |service: &str, mode: &str, volume: &str| {
        format!(
            "services: {{{service}: {{image: i, volumes: ['v:/v:{mode}']}}}}\nvolumes: {{v: {{name: shop_data, {volume}}}}}"
        )
    };
    let network = |more: &str| {
        format!(
            "services: {{tool: {{image: i}}}}\nnetworks: {{default: {{name: shop_default, {more}}}}}"
        )
    };
    for (file, code, text) in [
        (file("tool", "rw", ""), 1, "would write to volume shop_data"),
        (
            file("db", "rw", "external: true"),
            1,
            "service exec shop_db",
        ),
        (
            file("tool", "rw", "external: true"),
            0,
            "mount it read-only",
        ),
        (file("db", "ro", "external: true"), 0, "Started"),
        (network(""), 1, "belongs to the stack shop"),
        (network("external: true"), 0, "Started"),
    ] {
        let shop = Shop::new(STACK);
        join_swarm(&shop, true);
        shop.deploy("shop", 0, "");
        shop.fake().add("volumes", "shop_data");
        shop.define(&file);
        assert_eq!(
            shop.compose("-p other up -d", code, text).is_empty(),
            code == 1
        );
    }
}

#[test]
fn a_worker_knows_a_stack_by_the_containers_of_its_tasks() {
    let shop = Shop::new(&STACK.replace("data: {}", "data: {name: shop_data}"));
    shop.compose("-p other create", 0, "");
    join_swarm(&shop, false);
    let task = json!({
        "Image": "postgres",
        "Labels": {"com.docker.swarm.service.name": "shop_db", "com.docker.stack.namespace": "shop"},
        "HostConfig": {"Mounts": [{"Type": "volume", "Source": "shop_data"}]},
    });
    shop.fake().create("containers", "shop_db.1.t", task);
    assert_eq!(
        shop.compose("up -d", 1, "deployed in the stack shop"),
        NOTHING
    );
    assert_eq!(
        shop.run(
            "compose -p other start",
            1,
            "would write to volume shop_data"
        ),
        NOTHING
    );
}
