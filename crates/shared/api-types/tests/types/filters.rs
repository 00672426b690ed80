//! The filters of lists.

use api_types::Filters;

#[test]
fn both_forms_mean_the_same() {
    let map =
        Filters::parse(r#"{"name":{"a":true,"b":true,"c":false},"label":{"k=v":true}}"#).unwrap();
    let list = Filters::parse(r#"{"name":["a","b"],"label":["k=v"]}"#).unwrap();
    assert_eq!(map, list);
    assert_eq!(
        list.to_json(),
        r#"{"label":{"k=v":true},"name":{"a":true,"b":true}}"#
    );
    assert!(
        Filters::parse("").unwrap().is_empty()
            && Filters::parse("null").unwrap().is_empty()
            && Filters::parse("{}").unwrap().is_empty()
    );
}

#[test]
fn unknown_names_and_wrong_forms_are_refused() {
    let filters = Filters::parse(r#"{"nmae":["a"]}"#).unwrap();
    assert_eq!(
        filters.allow(&["name", "id"]).unwrap_err().to_string(),
        "invalid filter 'nmae'"
    );
    for text in ["[]", "{", r#"{"name":"a"}"#, r#"{"name":[1]}"#] {
        assert!(Filters::parse(text).is_err(), "{text}");
    }
}

#[test]
fn matching() {
    let filters =
        Filters::parse(r#"{"name":["we","db"],"label":["a","b=1"],"dangling":["true"]}"#).unwrap();
    assert!(
        filters.prefix("name", "web")
            && !filters.exact("name", "web")
            && !filters.prefix("name", "x")
            && filters.prefix("id", "anything")
    );
    let labels = |pairs: &[(&str, &str)]| {
        pairs
            .iter()
            .map(|(k, v)| (k.to_string(), v.to_string()))
            .collect()
    };
    assert!(filters.labels("label", &labels(&[("a", "x"), ("b", "1")])));
    assert!(!filters.labels("label", &labels(&[("a", "x"), ("b", "2")])));
    assert_eq!(filters.boolean("dangling"), Ok(Some(true)));
    assert_eq!(filters.boolean("other"), Ok(None));
    assert_eq!(
        filters.boolean("name").unwrap_err().to_string(),
        "invalid filter 'name=we'"
    );
}
