//! `builder`: the limits of deployers' builds, and those of the cache under Docker's names.
//! Version 0.1.0 starts with any value here, so invalid values
//! are only warnings.

use std::time::Duration;

use ::builder::Budget;
use notation::units::parse_positive_duration;
use serde_json::{Map, Value};

use super::given::show;

pub(super) fn budget(given: &Map<String, Value>, warnings: &mut Vec<String>) -> Budget {
    let mut budget = Budget::default();
    for (name, value) in given {
        // The flag uses dotted names such as `gc.enabled=false` where the file nests objects.
        let settings = match value {
            Value::Object(inner) => inner
                .iter()
                .map(|(key, value)| (format!("{name}.{key}"), value))
                .collect(),
            _ => vec![(name.clone(), value)],
        };
        for (name, value) in settings {
            if let Err(why) = set(&mut budget, &name, &show(value)) {
                warnings.push(format!("builder.{name} has no effect: {why}"));
            }
        }
    }
    budget
}

fn set(budget: &mut Budget, name: &str, value: &str) -> Result<(), String> {
    // Go matches JSON keys case-insensitively.
    match name.to_lowercase().as_str() {
        "gc.enabled" => budget.off = !value.parse::<bool>().map_err(|_| "expected true or false")?,
        "gc.defaultkeepstorage" | "gc.defaultreservedspace" => budget.reserved = Some(value.parse()?),
        "gc.defaultmaxusedspace" => budget.max_used = Some(value.parse()?),
        "gc.defaultminfreespace" => budget.min_free = Some(value.parse()?),
        "deployers.memory" => budget.deployers.memory = value.parse()?,
        "deployers.disk" => budget.deployers.disk = value.parse()?,
        "deployers.timeout" => budget.deployers.timeout = Duration::from_nanos(parse_positive_duration(value)?.unsigned_abs()),
        _ => return Err("the supported settings are gc.enabled, gc.defaultMaxUsedSpace, gc.defaultMinFreeSpace, gc.defaultReservedSpace, deployers.memory, deployers.disk and deployers.timeout".into()),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::builder::Amount;

    #[test]
    fn what_is_not_understood_is_named() {
        let given = serde_json::json!({"gc": {"enabled": true, "defaultKeepStorage": "2GB", "policy": []}, "gc.defaultMinFreeSpace": "5%"});
        let mut warnings = Vec::new();
        let budget = budget(given.as_object().unwrap(), &mut warnings);
        assert_eq!(
            (budget.off, budget.reserved, budget.min_free),
            (
                false,
                Some(Amount::Bytes(2 << 30)),
                Some(Amount::Percent(5))
            )
        );
        assert!(
            matches!(&warnings[..], [one] if one.starts_with("builder.gc.policy has no effect"))
        );
    }
}
