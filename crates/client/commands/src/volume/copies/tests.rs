use super::inventory::Inventory;
use super::plan::{self, Operation, UsePlan, VolumeHost};
use api_types::Timestamp;
use serde_json::{Value, json};

fn at(seconds: i64) -> Timestamp {
    Timestamp::new(seconds, 0)
}

fn copy(host: &str, name: &str, state: &str, written: i64) -> Value {
    json!({"Name": name, "Volume": "data", "State": state, "NodeID": format!("id-{host}"), "Host": host,
        "Status": "ready", "Size": 5, "WrittenAt": at(written)})
}

/// At second 1000, `data` is on w1 with this status, and has one entry of each kind. `edit` changes the daemon's answer.
fn inventory(status: &str, edit: impl FnOnce(&mut Value)) -> Inventory {
    let member =
        json!({"NodeID": "id-w2", "Host": "w2", "Reachable": true, "Age": 9_000_000_000_i64});
    let mut listed = json!({
        "Claims": [
            {"Volume": "data", "NodeID": "id-w1", "Host": "w1", "Status": status, "Standbys": {"Members": [member]}},
            {"Volume": "wal", "NodeID": "id-w4", "Host": "w4", "Status": "ready"},
        ],
        "Copies": [
            copy("w3", "data.retired-ab12", "retired", 100),
            copy("w1", "data", "claimed", 500),
            copy("w2", "data", "released", 300),
            {"Name": "wal", "Volume": "wal", "State": "unclaimed", "Host": "w5"},
        ],
    });
    listed["Copies"][0]["Relation"] = "older".into();
    listed["Copies"][1]["Status"] = status.into();
    edit(&mut listed);
    let mut inventory = Inventory::new("data", api_types::from_value(listed).unwrap(), at(1000));
    let backups =
        json!([{"ID": "dddddddd00", "Damaged": true}, {"ID": "4f2a91c300", "Time": at(400)}]);
    inventory.add_backups(api_types::from_value::<Vec<_>>(backups).unwrap());
    inventory
}

fn operation(inventory: &Inventory, id: &str, force: bool) -> Result<Operation, String> {
    let chosen = plan::find(inventory, id).and_then(|it| plan::operation(inventory, it, force));
    chosen.map_err(|error| error.to_string())
}

#[track_caller]
fn refuses(inventory: &Inventory, id: &str, force: bool, words: &str) {
    let why = operation(inventory, id, force).unwrap_err();
    assert!(why.contains(words), "{why}");
}

#[test]
fn the_current_copy_is_first_and_the_others_follow_by_time() {
    let inventory = inventory("down", |_| {});
    let rows = inventory.entries.iter();
    let rows = Vec::from_iter(rows.map(|it| (it.id.as_str(), it.time, it.note)));
    let expected = [
        ("w1", Some(at(500)), "may have later writes"),
        ("w2:standby", Some(at(991)), ""),
        ("backup:4f2a91c3", Some(at(400)), ""),
        (
            "w2",
            Some(at(300)),
            "may have writes that the current copy lacks",
        ),
        ("w3:ab12", Some(at(100)), "older"),
        ("backup:dddddddd", None, "cannot be read"),
    ];
    assert_eq!(rows, expected);
    assert!(!inventory.is_in_doubt);
}

#[test]
fn a_host_that_has_joined_again_gets_a_name_for_each_of_its_nodes() {
    let inventory = inventory("down", |listed| {
        listed["Copies"] = json!([copy("w1", "data", "unclaimed", 900)]);
        listed["Copies"][0]["NodeID"] = "again".into();
    });
    assert!(inventory.is_in_doubt);
    assert_eq!(inventory.current().unwrap().id, "id-w1");
    assert_eq!(operation(&inventory, "again", true), Ok(Operation::Claim));
    refuses(&inventory, "w1", true, "no copy named w1");
}

#[test]
fn with_a_working_host_force_changes_no_operation() {
    let (name, id) = ("data.retired-ab12".to_owned(), "4f2a91c300".to_owned());
    for (copy, expected) in [
        ("w1", Operation::Keep),
        ("w2:standby", Operation::Move),
        ("w2", Operation::Claim),
        ("w3:ab12", Operation::Reinstate { name }),
        ("backup:4f2a91c3", Operation::Restore { id }),
    ] {
        for (status, force) in [("ready", false), ("ready", true), ("drain", true)] {
            let chosen = operation(&inventory(status, |_| {}), copy, force);
            assert_eq!(chosen.as_ref(), Ok(&expected), "{copy}");
        }
    }
}

#[test]
fn a_host_that_may_still_write_needs_force_unless_a_lease_stops_it() {
    let automatic = |listed: &mut Value| listed["Claims"][0]["Standbys"]["Automatic"] = true.into();
    for status in ["down", "removed"] {
        let (manual, leased) = (inventory(status, |_| {}), inventory(status, automatic));
        for copy in ["w2", "w3:ab12", "backup:4f2a91c3"] {
            refuses(&leased, copy, false, "make sure that it is off");
            assert!(operation(&manual, copy, true).is_ok());
        }
        refuses(&manual, "w2:standby", false, "make sure that it is off");
        assert_eq!(
            operation(&manual, "w2:standby", true),
            Ok(Operation::FailOver)
        );
        assert_eq!(
            operation(&leased, "w2:standby", false),
            Ok(Operation::FailOver)
        );
    }
    let broken = inventory("ready", |listed| {
        listed["Claims"][0]["Standbys"]["Obstacle"] = "its disk has failed".into();
    });
    let silent = inventory("unknown", automatic);
    for inventory in [&broken, &silent] {
        refuses(
            inventory,
            "w2:standby",
            false,
            "may recover with all writes",
        );
        assert_eq!(
            operation(inventory, "w2:standby", true),
            Ok(Operation::FailOver)
        );
    }
    refuses(&silent, "w2", true, "cannot be stopped");
}

#[test]
fn what_cannot_be_read_is_refused_even_with_force() {
    let inventory = inventory("down", |listed| {
        listed["Copies"][0]["Status"] = "down".into();
        listed["Claims"][0]["Standbys"]["Members"][0]["Age"] = Value::Null;
    });
    refuses(&inventory, "w1", true, "w1 is not reachable");
    refuses(&inventory, "w3:ab12", true, "w3 is not reachable");
    refuses(&inventory, "w2:standby", true, "no complete copy");
    refuses(&inventory, "backup:dddddddd", true, "cannot be read");
}

#[test]
fn a_backup_goes_to_its_own_host_and_else_where_its_services_can_run() {
    let node = |host: &str, state: &str, availability: &str| {
        json!({"ID": format!("id-{host}"), "Description": {"Hostname": host},
            "Status": {"State": state}, "Spec": {"Availability": availability}})
    };
    for (status, expected) in [("ready", "w1 w4 w2 m1 w3"), ("down", "w4 w2 m1 w3")] {
        let mut nodes = Vec::from(["w3", "m1", "w2", "w4"].map(|it| node(it, "ready", "active")));
        nodes.extend([node("a", "ready", "drain"), node("w1", status, "active")]);
        let (inventory, nodes) = (
            inventory(status, |_| {}),
            api_types::from_value(nodes.into()),
        );
        let hosts = plan::hosts_for_backup(&inventory, &[&inventory.claims[1]], nodes.unwrap());
        let hosts = Vec::from_iter(hosts.into_iter().map(|it| it.description.hostname));
        assert_eq!(hosts.join(" "), expected);
    }
}

#[test]
fn the_plan_names_the_loss_the_stops_and_the_other_volumes() {
    let describe = |status: &str, id: &str| {
        let inventory = inventory(status, |_| {});
        let entry = plan::find(&inventory, id).unwrap();
        let plan = UsePlan {
            inventory: &inventory,
            entry,
            operation: plan::operation(&inventory, entry, true).unwrap(),
            place: VolumeHost {
                node: entry.node.clone(),
                host: entry.host.clone(),
            },
            services: vec!["db".into()],
            companions: vec![&inventory.claims[1]],
        };
        plan.describe()
    };
    let expected = [
        "Volume data fails over from w1 to its standby on w2.",
        "Lost: the writes since 1970-01-01T00:16:31Z (9 seconds ago).",
        "Kept: the present data, as an old copy on w1.",
        "Together with it: wal.",
    ];
    assert_eq!(describe("down", "w2:standby"), expected);
    assert_eq!(describe("ready", "w2:standby")[1], "Lost: nothing.");
    let lines = describe("ready", "w3:ab12");
    assert!(lines[3].starts_with("Not changed: wal."), "{lines:?}");
    assert_eq!(lines[4], "Stopped for the switch: db.");
    assert!(lines[5].contains("wal, which is on w4"), "{lines:?}");
    assert!(!describe("down", "w3:ab12").concat().contains("Stopped"));
}

#[test]
fn only_a_synchronous_standby_that_is_not_in_step_needs_force() {
    for (is_automatic, is_in_step) in [(false, false), (false, true), (true, false), (true, true)] {
        let inventory = inventory("down", |listed| {
            let standbys = &mut listed["Claims"][0]["Standbys"];
            standbys["Sync"] = "commit".into();
            standbys["Automatic"] = is_automatic.into();
            standbys["Members"][0]["InStep"] = is_in_step.into();
        });
        assert_eq!(
            operation(&inventory, "w2:standby", false).is_ok(),
            is_in_step
        );
        assert_eq!(inventory.entries[1].note == "not in step", !is_in_step);
        assert_eq!(inventory.entries[1].size == Some(5), is_in_step);
        assert_eq!(
            operation(&inventory, "w2:standby", true),
            Ok(Operation::FailOver)
        );
        refuses(&inventory, "w2", false, "make sure that it is off");
    }
}
