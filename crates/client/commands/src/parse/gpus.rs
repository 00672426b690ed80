//! The value of `--gpus`.

use super::csv;
use api_types::container::DeviceRequest;

/// Parses Docker's notation: `all`, a number, or fields such as `driver=nvidia,"device=0,1"`.
pub(crate) fn request(text: &str) -> Result<DeviceRequest, String> {
    let mut request = DeviceRequest::default();
    let (mut seen, mut capabilities) = (Vec::new(), Vec::new());
    let fields = csv(text)?;
    for field in &fields {
        let (key, value) = field.split_once('=').unwrap_or(("count", field.as_str()));
        if seen.contains(&key) {
            return Err(format!(
                "gpu request key '{key}' can be specified only once"
            ));
        }
        seen.push(key);
        let list = || Vec::from_iter(value.split(',').map(str::to_owned));
        match key {
            "driver" => request.driver = value.into(),
            "count" if value == "all" => request.count = -1,
            "count" => {
                let wrong =
                    |_| format!("invalid count ({value}): write all, a number, or device=NAME");
                request.count = value.parse().map_err(wrong)?;
            }
            "device" => request.device_ids = Some(list()),
            "capabilities" => capabilities = list(),
            "options" => {
                for option in csv(value)? {
                    let (name, value) = option.split_once('=').unwrap_or((option.as_str(), ""));
                    request.options.insert(name.into(), value.into());
                }
            }
            _ => {
                return Err(format!(
                    "unexpected key '{key}' in '{field}': use count, device, driver, capabilities or options"
                ));
            }
        }
    }
    match (seen.contains(&"count"), seen.contains(&"device")) {
        (true, true) if request.count != 0 => {
            return Err(
                r#"give a count or devices, not both; several devices need quotes: '"device=0,1"'"#
                    .into(),
            );
        }
        (false, false) => request.count = 1,
        _ => {}
    }
    capabilities.push("gpu".into());
    request.capabilities = Some(vec![capabilities]);
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::request;

    #[test]
    fn dockers_forms() {
        let parts = |text: &str| {
            let it = request(text).unwrap();
            let (ids, lists) = (it.device_ids.unwrap_or_default(), it.capabilities.unwrap());
            format!(
                "{}|{}|{}|{}",
                it.driver,
                it.count,
                ids.join(" "),
                lists[0].join(" ")
            )
        };
        assert_eq!(parts("all"), "|-1||gpu");
        assert_eq!(parts("2,capabilities=video"), "|2||video gpu");
        assert_eq!(parts("driver=nvidia"), "nvidia|1||gpu");
        assert_eq!(parts("\"device=0,1\""), "|0|0 1|gpu");
        for (text, why) in [
            ("al", "invalid count"),
            ("device=0,1", "need quotes"),
            ("1,2", "only once"),
            ("a=b", "unexpected key"),
        ] {
            assert!(request(text).unwrap_err().contains(why), "{text}");
        }
    }
}
