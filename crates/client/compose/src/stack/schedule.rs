//! The key `x-schedule`, which corresponds to `service create --schedule` and its options.

use api_types::schedule::{FORBID, Schedule};
use notation::units::parse_positive_duration;
use serde_json::Value;

use crate::{Error, Remarks, SCHEDULE, Service};

/// Reads a cron expression, or a mapping with one.
pub(super) fn read(service: &Service, remarks: &Remarks) -> Result<Option<Schedule>, Error> {
    let mut schedule = Schedule {
        overlap: FORBID.into(),
        ..Schedule::default()
    };
    match service.extensions.get(SCHEDULE) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(cron)) => schedule.cron.clone_from(cron),
        Some(Value::Object(options)) => {
            for (key, value) in options {
                set(&mut schedule, key, value)
                    .map_err(|why| remarks.error(&format!("{SCHEDULE}.{key}"), why))?;
            }
        }
        Some(_) => {}
    }
    if schedule.cron.is_empty() {
        let why = "write a cron expression such as \"0 3 * * *\", or a mapping with the key cron";
        return Err(remarks.error(SCHEDULE, why));
    }
    Ok(Some(schedule))
}

fn set(schedule: &mut Schedule, key: &str, value: &Value) -> Result<(), String> {
    let text = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    match key {
        "cron" => schedule.cron = text,
        "timezone" => schedule.time_zone = text,
        "overlap" if text == FORBID || text == "replace" => schedule.overlap = text,
        "overlap" => return Err("write forbid or replace".into()),
        "window" => schedule.window = parse_positive_duration(&text)?,
        "timeout" => schedule.timeout = parse_positive_duration(&text)?,
        _ => return Err("unknown key: use cron, timezone, overlap, window or timeout".into()),
    }
    Ok(())
}
