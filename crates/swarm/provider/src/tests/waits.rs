use super::*;

/// The requests of a move, with `~` before those that follow a pause.
fn requests(template: &str, answers: &[(u16, Value)]) -> Result<Vec<String>, String> {
    let template = Template::read(template)?;
    let (mut run, mut lines) = (Run::new(&template, MoveAddress, &VALUES), Vec::new());
    for (status, answer) in answers {
        let request = run.request()?.expect("another request");
        let pause = run.waits_for().map_or("", |_| "~");
        lines.push(format!("{pause}{} {}", request.method, request.path));
        run.answer(*status, answer.to_string().as_bytes())?;
    }
    assert!(run.request()?.is_none());
    Ok(lines.split_off(1))
}

fn action(status: &str) -> (u16, Value) {
    (
        201,
        json!({"action": {"id": 9, "status": status, "error": {"code": "server_error"}}}),
    )
}

#[test]
fn hetzners_operations_and_locks_are_waited_for() {
    let start = [
        (200, json!({"servers": [{"id": 7, "name": "one"}]})),
        (
            200,
            json!({"floating_ips": [{"id": 3, "ip": "192.0.2.1", "server": 8}]}),
        ),
    ];
    let run = |rest: &[(u16, Value)]| requests("hetzner", &[&start, rest].concat());
    let all = run(&[
        (423, json!({"error": {"code": "locked"}})),
        (422, json!({"error": {"code": "floating_ip_assigned"}})),
        action("running"),
        action("running"),
        action("success"),
        action("running"),
        (500, Value::Null),
    ]);
    assert_eq!(
        all.unwrap()[1..],
        [
            "POST /floating_ips/3/actions/assign",
            "~POST /floating_ips/3/actions/assign",
            "POST /floating_ips/3/actions/unassign",
            "~GET /actions/9",
            "~GET /actions/9",
            "POST /floating_ips/3/actions/assign",
            "~GET /actions/9",
        ]
    );
    fails(
        run(&[action("running"), action("error")]),
        "GET /actions/9: the operation has failed (server_error)",
    );
}

#[test]
fn digitaloceans_are_too() {
    let address = |locked, id| {
        (
            200,
            json!({"reserved_ip": {"locked": locked, "droplet": {"id": id}}}),
        )
    };
    let answers = [
        (200, json!({"droplets": [{"id": 7, "name": "one"}]})),
        address(true, 7),
        address(false, 8),
        action("in-progress"),
        action("completed"),
    ];
    assert_eq!(
        requests("digitalocean", &answers).unwrap(),
        [
            "GET /reserved_ips/192.0.2.1",
            "~GET /reserved_ips/192.0.2.1",
            "POST /reserved_ips/192.0.2.1/actions",
            "~GET /reserved_ips/192.0.2.1/actions/9",
        ]
    );
}
