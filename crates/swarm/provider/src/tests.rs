use serde_json::{Value, json};

use crate::Action::{AddRecord, MoveAddress, RemoveRecord, SetRecord};
use crate::{Action, Run, SHIPPED, Template};

mod lookups;
mod shipped;
mod waits;

const VALUES: [(&str, &str); 10] = [
    ("node_address", "10.0.0.2"),
    ("token", "s3cret"),
    ("address", "192.0.2.1"),
    ("server", "one"),
    ("zone", "example.com"),
    ("name", "a.example.com"),
    ("relative", "a"),
    ("type", "TXT"),
    ("value", "v"),
    ("data", "\"v\""),
];

/// Gives these answers, with status 422 if they have an `error`, and then empty ones. Returns a line for each write.
fn writes(template: &str, action: Action, answers: &[&Value]) -> Result<String, String> {
    let template = Template::read(template)?;
    let mut run = Run::new(&template, action, &VALUES);
    let (mut answers, mut lines) = (answers.iter(), Vec::new());
    while let Some(request) = run.request()? {
        assert!(!run.is_confirmed());
        if request.method != "GET" {
            let body = request.body.map(|body| format!(" {body}"));
            lines.push(format!(
                "{} {}{}",
                request.method,
                request.path,
                body.unwrap_or_default()
            ));
        }
        let answer = answers.next().copied().unwrap_or(&Value::Null);
        let status = if answer["error"].is_null() { 200 } else { 422 };
        run.answer(status, answer.to_string().as_bytes())?;
    }
    assert_eq!(run.is_confirmed(), lines.is_empty());
    Ok(lines.join("\n"))
}

#[track_caller]
fn fails<T>(result: Result<T, String>, part: &str) {
    let error = result.err().expect(part);
    assert!(error.contains(part) && !error.contains("s3cret"), "{error}");
}

#[test]
fn bad_templates_are_refused() {
    fails(Template::read("hetzer"), "one of hetzner, ");
    fails(Template::read(&" ".repeat(20_000)), "shorten");
    let put = json!({"method": "PUT", "path": "/"});
    let conditional = json!({"method": "PUT", "path": "/", "if": ["zone"]});
    for (template, part) in [
        (json!({}), "no steps"),
        (json!({"uri": ""}), "unknown field `uri`"),
        (json!({"url": "{zone}"}), "cannot have variables"),
        (json!({"dns_wait_seconds": 601}), "at most 600"),
        (json!({"headers": {"A:": ""}}), "valid header name"),
        (json!({"headers": {"A": "{tokn}"}}), "one of token"),
        (json!({"find_server": [put]}), "only send GETs"),
        (json!({"set_record": vec![&put; 9]}), "at most 8"),
        (json!({"set_record": [put, conditional]}), "always writes"),
    ] {
        fails(Template::read(&template.to_string()), part);
    }
    for (field, value, part) in [
        ("method", json!("put"), "step 1 of set_record: method"),
        ("path", json!("a"), "slash"),
        ("path", json!("/{zone"), "not closed"),
        ("path", json!("/{server}"), "\"server\" has no value"),
        ("body", json!({"a": ["{vaule}"]}), "vaule"),
        ("unless", json!(["smae"]), "smae"),
        ("when", json!([]), "unknown field"),
        ("pick", json!({"a": {"in": ""}}), "unknown field"),
        ("pick", json!({"a": {"at": "id"}}), "JSON pointer"),
        ("pick", json!({"a": {"where": {"": "{a}"}}}), "no value"),
        ("pick", json!({"a": {"missing": "{token}"}}), "no value"),
        ("pick", json!({"a": {"wait": true}}), "only a GET"),
        ("pick", json!({"zone": {}}), "exists already"),
    ] {
        let mut template = json!({"set_record": [put]});
        template["set_record"][0][field] = value;
        fails(Template::read(&template.to_string()), part);
    }
}

#[test]
fn files_from_windows_are_read() {
    for (name, text) in SHIPPED {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        assert_eq!(
            Template::read(&text).unwrap().url().is_empty(),
            name == "powerdns"
        );
    }
}

#[test]
fn a_template_that_only_writes_encodes_its_values_and_is_confirmed() {
    let step = json!({"method": "PUT", "path": "/{server}", "body": ["to {server}"]});
    let template = json!({"headers": {"Key": "{token}"}, "move_address": [step]});
    let template = Template::read(&template.to_string()).unwrap();
    let start = |token, server| {
        Run::new(
            &template,
            MoveAddress,
            &[("token", token), ("server", server)],
        )
    };
    fails(start("s3cret\n", "a").request(), "control character");
    fails(start("t", "..").request(), "only dots");
    fails(start("t", "").request(), "empty");
    let mut run = start("t", "/&\"{token}");
    let _: &dyn Send = &run;
    let request = run.request().unwrap().unwrap();
    assert_eq!(request.path, "/%2F%26%22%7Btoken%7D");
    assert_eq!(request.body.unwrap(), r#"["to /&\"{token}"]"#);
    assert_eq!(
        json!(request.headers),
        json!([["Key", "t"], ["Content-Type", "application/json"]])
    );
    run.answer(204, b"").unwrap();
    assert!(run.request().unwrap().is_none() && run.is_confirmed());
}

#[test]
fn an_error_is_never_absence_and_quotes_no_answer() {
    for (name, _) in SHIPPED {
        let template = Template::read(name).unwrap();
        for action in Action::ALL {
            for (status, body, part) in [
                (401, "s3cret", "status 401"),
                (404, "{}", "status 404"),
                (500, "", "status 500"),
                (200, "s3cret", "not JSON"),
                (200, "\"s3cret\"", "no list"),
            ] {
                let mut run = Run::new(&template, action, &VALUES);
                let result = run
                    .request()
                    .and_then(|_| run.answer(status, body.as_bytes()));
                fails(
                    result,
                    if template.has(action) {
                        part
                    } else {
                        "the template has no"
                    },
                );
                assert!(!run.is_confirmed());
            }
        }
    }
}

#[test]
fn an_error_has_the_code_and_the_path_but_no_secret() {
    let error = |template: &str, answers: &[Value]| {
        writes(template, MoveAddress, &Vec::from_iter(answers)).unwrap_err()
    };
    let refusal = |code: &str| json!({"error": {"code": code, "message": "s3cret"}});
    assert_eq!(
        error("hetzner", &[refusal("token_readonly")]),
        "GET /servers?name=one: status 422 (token_readonly)"
    );
    for code in [
        "s3cret",
        "bad-s3cret",
        "s3cr",
        "a b",
        "\u{1b}",
        &"a".repeat(41),
    ] {
        assert!(error("hetzner", &[refusal(code)]).ends_with("status 422"));
    }
    let login =
        json!({"method": "GET", "path": "/", "pick": {"key": {"at": "/key"}, "id": {"at": "/id"}}});
    let put = json!({"method": "PUT", "path": "/{id}/{server}?a={token}&b={key}"});
    assert_eq!(
        error(
            &json!({"move_address": [login, put]}).to_string(),
            &[
                json!({"key": "session", "id": 7}),
                json!({"error": 1, "errors": [{"code": 9109}]})
            ]
        ),
        "PUT /7/one?a={token}&b={key}: status 422 (9109)"
    );
}

#[test]
fn an_answer_that_would_fill_the_memory_is_not_parsed() {
    let template = Template::read("hetzner").unwrap();
    let answer = |item: &str, count| {
        let mut run = Run::lookup(&template, &VALUES);
        let others = format!("{item},").repeat(count);
        run.answer(
            200,
            format!(r#"{{"servers":[{others}{{"id":1,"name":"one"}}]}}"#).as_bytes(),
        )
    };
    for item in [r#"{"a":1}"#, "[0]", "0", r#""\\""#] {
        fails(answer(item, 400_000), "too many values");
        assert_eq!(answer(item, 20_000), Ok(()));
    }
    assert_eq!(
        answer(&format!(r#""\"{}""#, "{[,".repeat(100)), 2000),
        Ok(())
    );
}
