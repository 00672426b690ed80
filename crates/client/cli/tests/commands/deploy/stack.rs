//! What `stack deploy` and `stack rm` change, and in which order.

use serde_json::json;

use super::{NOTHING, Shop};

const FILE: &str = "
services:
  app: {image: 'app:1', depends_on: [db], configs: [site], networks: [default, edge]}
  db: {image: 'db:1', secrets: [key, token], volumes: ['data:/data']}
configs: {site: {file: site.txt}}
secrets: {key: {file: key.txt}, token: {external: true}}
networks: {edge: {external: true}}
volumes: {data: {}}
";

fn prepared() -> Shop {
    let shop = Shop::new(FILE);
    shop.write("shop/site.txt", "one");
    shop.write("shop/key.txt", "one");
    shop.fake().add("networks", "edge");
    shop.fake().add("secrets", "token");
    shop
}

fn deployed() -> Shop {
    let shop = prepared();
    shop.deploy("shop", 0, "");
    shop
}

#[test]
fn objects_are_created_before_their_users_and_removed_after_them() {
    let shop = prepared();
    assert_eq!(
        shop.deploy("shop", 0, ""),
        [
            "create shop_default",
            "create shop_key",
            "create shop_site",
            "create shop_db",
            "create shop_app"
        ]
    );
    shop.deploy("other", 0, "");
    assert_eq!(
        shop.run("stack rm shop", 0, ""),
        [
            "remove shop_app",
            "remove shop_db",
            "remove shop_key",
            "remove shop_site",
            "remove shop_default"
        ]
    );
}

#[test]
fn only_changed_services_are_updated() {
    let shop = deployed();
    assert_eq!(shop.deploy("shop", 0, "shop_app is up to date"), NOTHING);
    shop.define(&FILE.replace("app:1", "app:2"));
    assert_eq!(
        shop.deploy("shop", 0, "shop_db is up to date"),
        ["update shop_app"]
    );
    assert_eq!(
        shop.fake()
            .field("shop_app", "/TaskTemplate/ContainerSpec/Image"),
        "app:2"
    );
}

#[test]
fn prune_removes_only_the_services_that_left_this_stack() {
    let shop = Shop::new("services: {db: {image: db}, old: {image: old}}");
    shop.deploy("shop", 0, "");
    shop.deploy("shop_2", 0, "");
    shop.fake().add("services", "shop_manual");
    shop.define("services: {db: {image: db}}");
    assert_eq!(shop.deploy("shop", 0, "without --prune: shop_old"), NOTHING);
    assert_eq!(
        shop.deploy("--prune --dry-run shop", 0, "remove service shop_old"),
        NOTHING
    );
    assert_eq!(shop.deploy("--prune shop", 0, ""), ["remove shop_old"]);
}

#[test]
fn changed_content_gets_a_new_version_and_the_one_for_a_rollback_stays() {
    let shop = deployed();
    shop.write("shop/key.txt", "two");
    assert_eq!(
        shop.deploy("shop", 0, ""),
        ["create shop_key.v2", "update shop_db"]
    );
    shop.write("shop/key.txt", "three");
    assert_eq!(
        shop.deploy("shop", 0, ""),
        ["create shop_key.v3", "update shop_db", "remove shop_key"]
    );
    shop.write("shop/site.txt", "two");
    assert_eq!(
        shop.deploy("shop", 0, ""),
        ["create shop_site.v2", "update shop_app"]
    );
    shop.write("shop/site.txt", "one");
    assert_eq!(shop.deploy("shop", 0, ""), ["update shop_app"]);
}

#[test]
fn an_old_secret_stays_if_its_users_cannot_be_listed() {
    let shop = deployed();
    shop.write("shop/key.txt", "two");
    shop.deploy("shop", 0, "");
    shop.write("shop/key.txt", "three");
    shop.fake().fail("GET /tasks", 500);
    assert_eq!(
        shop.deploy("shop", 1, "injected failure"),
        ["create shop_key.v3", "update shop_db"]
    );
    assert_eq!(shop.deploy("shop", 0, ""), ["remove shop_key"]);
}

#[test]
fn a_failed_read_changes_nothing() {
    let shop = deployed();
    for read in [
        "GET /services",
        "GET /networks",
        "GET /secrets",
        "GET /configs",
    ] {
        shop.fake().fail(read, 500);
        assert_eq!(shop.deploy("--prune shop", 1, "injected failure"), NOTHING);
        shop.fake().fail(read, 500);
        assert_eq!(shop.run("stack rm shop", 1, "injected failure"), NOTHING);
    }
    // A comparison that fails does not mean that the content differs.
    shop.fake().fail("try update shop_key", 500);
    assert_eq!(
        shop.deploy("shop", 1, "secret shop_key: injected failure"),
        NOTHING
    );
}

#[test]
fn a_dry_run_or_a_refusal_comes_before_the_first_write() {
    let shop = prepared();
    assert_eq!(
        shop.deploy("--dry-run shop", 0, "create service shop_app"),
        NOTHING
    );
    shop.fake().fail("try create shop_app", 400);
    assert_eq!(
        shop.deploy("shop", 1, "service shop_app: injected failure"),
        NOTHING
    );
    for (old, new, text) in [
        ("token", "missing", "secret not found: missing"),
        ("edge", "missing", "declared as external"),
        ("key.txt", "missing.txt", "missing.txt"),
        ("app:1", "App:1", "shop_app"),
    ] {
        shop.define(&FILE.replace(old, new));
        assert_eq!(shop.deploy("shop", 1, text), NOTHING);
    }
}

#[test]
fn a_conflicting_update_stops_the_deploy_and_the_next_one_continues() {
    let shop = deployed();
    shop.define(&FILE.replace(":1'", ":2'"));
    shop.fake().fail("update shop_db", 409);
    assert_eq!(
        shop.deploy("shop", 1, "service shop_db: injected failure"),
        NOTHING
    );
    assert_eq!(
        shop.deploy("shop", 0, ""),
        ["update shop_db", "update shop_app"]
    );
}

#[test]
fn rm_continues_after_an_error_and_fails_unless_the_object_was_gone() {
    for (status, code) in [(500, 1), (404, 0)] {
        let shop = deployed();
        shop.fake().fail("remove shop_key", status);
        assert_eq!(
            shop.run("stack rm shop", code, ""),
            [
                "remove shop_app",
                "remove shop_db",
                "remove shop_site",
                "remove shop_default"
            ]
        );
    }
}

const RECORD: &str = "POST /stacks/shop/deploy";
const TRIAL: &str = "try POST /stacks/shop/deploy";

#[test]
fn atomic_is_refused_before_any_change_where_a_plain_deploy_needs_no_history() {
    for status in [403, 404, 501] {
        let shop = prepared();
        shop.fake().fail("GET /stacks", status);
        assert_eq!(shop.deploy("--atomic shop", 1, ""), NOTHING);
        shop.fake().fail("GET /stacks", status);
        assert_eq!(shop.deploy("shop", 0, "").len(), 5);
    }
    let shop = prepared();
    let open = json!({"Number": 1, "Atomic": true, "Outcome": "running"});
    shop.fake().history = Some(json!({"Revisions": [open]}));
    assert_eq!(shop.deploy("shop", 1, "is still running"), NOTHING);
}

#[test]
fn only_a_plain_deploy_that_is_too_large_is_written_without_a_revision() {
    let shop = deployed();
    shop.fake().history = Some(json!({}));
    shop.define(&FILE.replace("app:1", "app:2"));
    assert_eq!(shop.deploy("shop", 0, "Recorded revision 1"), [RECORD]);
    for (args, request, status) in [
        ("shop", "GET /stacks", 500),
        ("shop", RECORD, 409),
        ("--atomic shop", RECORD, 501),
    ] {
        shop.fake().fail(request, status);
        assert_eq!(shop.deploy(args, 1, "injected failure"), NOTHING);
    }
    shop.fake().fail(RECORD, 501);
    assert_eq!(shop.deploy("shop", 0, "not recorded"), ["update shop_app"]);
}

#[test]
fn an_old_secret_stays_as_long_as_a_revision_has_it() {
    let shop = deployed();
    shop.write("shop/key.txt", "two");
    shop.deploy("shop", 0, "");
    shop.write("shop/key.txt", "three");
    // The first version is the fourth object of the fake, which applies only writes of single services.
    shop.fake().history = Some(json!({"Kept": ["000000000004"]}));
    shop.fake().fail(RECORD, 501);
    assert_eq!(
        shop.deploy("shop", 0, ""),
        ["create shop_key.v3", "update shop_db"]
    );
    shop.fake().history = Some(json!({}));
    assert_eq!(shop.deploy("shop", 0, ""), [RECORD, "remove shop_key"]);
}

#[test]
fn an_atomic_deploy_that_is_refused_as_a_whole_creates_nothing() {
    let shop = prepared();
    shop.fake().history = Some(json!({}));
    for status in [403, 501] {
        shop.fake().fail(TRIAL, status);
        assert_eq!(shop.deploy("--atomic shop", 1, "injected failure"), NOTHING);
    }
}

#[test]
fn services_are_tried_alone_only_if_the_swarm_cannot_try_them_together() {
    let labelled =
        "{image: db, volumes: ['data:/data'], deploy: {labels: {starling.backup: every=1h}}}";
    let file = |name: &str| format!("services: {{{name}: {labelled}}}\nvolumes: {{data: {{}}}}");
    let shop = Shop::new(&file("old"));
    shop.deploy("shop", 0, "");
    shop.define(&file("new"));
    shop.fake().history = Some(json!({}));
    shop.fake().fail(TRIAL, 501);
    assert_eq!(
        shop.deploy("shop", 1, "shop_new would be a second writer"),
        NOTHING
    );
    shop.fake().fail("try create shop_new", 400);
    assert_eq!(shop.deploy("--prune shop", 0, ""), [RECORD]);
}

#[test]
fn the_table_of_a_failed_deploy_has_the_services_that_were_not_pruned() {
    let shop = Shop::new("services: {old: {image: 'app:1'}}");
    shop.deploy("shop", 0, "");
    shop.define("services: {new: {image: 'app:2'}}");
    let first = json!({"Number": 1, "Outcome": "succeeded", "Services": [
        {"Name": "shop_gone", "Action": "create", "Image": "app:1"},
        {"Name": "shop_old", "Action": "create", "Image": "app:1"},
    ]});
    let failure = json!({"Service": "shop_new", "Message": "it crashes"});
    let second = json!({"Number": 2, "Outcome": "failed", "Failure": failure, "Services": [
        {"Name": "shop_gone", "Action": "remove", "Image": "app:1"},
        {"Name": "shop_new", "Action": "create", "Image": "app:2", "Runs": 2},
        {"Name": "shop_old", "Action": "remove", "Image": "app:1", "Runs": 1},
    ]});
    let third = json!({"Number": 3, "Outcome": "failed", "Failure": failure, "Services": [
        {"Name": "shop_new", "Action": "update", "Image": "app:2", "Runs": 3},
    ]});
    shop.fake().history = Some(json!({"Revisions": [first]}));
    for (number, revisions) in [
        (2, json!([first, second])),
        (3, json!([first, second, third])),
    ] {
        shop.fake().next_history = Some(json!({"Revisions": revisions}));
        let table = format!(
            "TASKS\nshop_new   {number} (new)       app:2     0 running\nshop_old   not removed   app:1     0 running\n"
        );
        shop.deploy("--atomic --prune --quiet shop", 1, &table);
    }
}
