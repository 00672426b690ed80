//! JSON is read as Go reads it.

use api_types::container::Config;
use api_types::from_json;
use api_types::service::ServiceSpec;

fn refused(text: &str) -> String {
    from_json::<ServiceSpec>(text.as_bytes())
        .unwrap_err()
        .to_string()
}

#[test]
fn keys_match_in_any_case_and_null_is_unset() {
    let spec: ServiceSpec =
        from_json(br#"{"name":"web","LABELS":null,"taskTemplate":{"containerspec":{"image":"a","Mounts":null,"Init":null}},"Mode":null,"Unknown":{"a":[1]}}"#).unwrap();
    assert_eq!(spec.name, "web");
    assert_eq!(spec.task_template.container_spec.unwrap().image, "a");
    let spec: ServiceSpec = from_json(br#"{"name":"wrong","Name":"right"}"#).unwrap();
    assert_eq!(spec.name, "right");
}

#[test]
fn errors_name_the_field() {
    assert_eq!(
        refused(r#"{"TaskTemplate":{"ForceUpdate":"1"}}"#),
        "invalid JSON: json: cannot unmarshal string into Go struct field TaskSpec.TaskTemplate.ForceUpdate of type uint64"
    );
    assert_eq!(
        refused(r#"{"Mode":{"Replicated":{"Replicas":-1}}}"#),
        "invalid JSON: json: cannot unmarshal number -1 into Go struct field ReplicatedService.Mode.Replicated.Replicas of type uint64"
    );
    assert_eq!(
        refused(r#"{"Mode":{"Replicated":{"Replicas":1.5}}}"#),
        "invalid JSON: json: cannot unmarshal number 1.5 into Go struct field ReplicatedService.Mode.Replicated.Replicas of type uint64"
    );
    assert_eq!(
        refused(r#"{"Labels":{"a":1}}"#),
        "invalid JSON: json: cannot unmarshal number 1 into Go struct field ServiceSpec.Labels of type string"
    );
    assert_eq!(
        refused(r#"{"Mode":[]}"#),
        "invalid JSON: json: cannot unmarshal array into Go struct field ServiceSpec.Mode of type ServiceMode"
    );
    assert_eq!(
        refused("[]"),
        "invalid JSON: json: cannot unmarshal array into Go value of type ServiceSpec"
    );
}

#[test]
fn bodies_that_are_not_one_json_value() {
    assert_eq!(
        refused(""),
        "invalid JSON: got EOF while reading request body"
    );
    assert_eq!(refused("{} {}"), "unexpected content after JSON");
    assert!(
        refused("{\"Name\":").starts_with("invalid JSON: EOF"),
        "{}",
        refused("{\"Name\":")
    );
    assert!(from_json::<ServiceSpec>(b"{}\n").is_ok());
    assert!(refused(&format!("{}{}", "[".repeat(500), "]".repeat(500))).contains("recursion"));
}

#[test]
fn a_command_is_a_list_or_a_word() {
    let read = |text: &str| {
        from_json::<Config>(text.as_bytes())
            .unwrap()
            .cmd
            .map(|cmd| cmd.0)
    };
    assert_eq!(read(r#"{"Cmd":"top"}"#), Some(vec!["top".to_owned()]));
    assert_eq!(
        read(r#"{"Cmd":["top","-b"]}"#),
        Some(vec!["top".to_owned(), "-b".to_owned()])
    );
    assert_eq!(read(r#"{"Cmd":null}"#), None);
    assert!(
        from_json::<Config>(br#"{"Cmd":[1]}"#)
            .unwrap_err()
            .to_string()
            .contains("Cmd")
    );
}
