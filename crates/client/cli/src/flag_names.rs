//! Replaces the API fields in the daemon's validation errors with the flags that set them.

use clap::ArgMatches;
use clap::parser::ValueSource;

/// Each row has the daemon's words for a field, a fragment that the error must also contain, and the replacement. A row
/// applies only if the first flag of its replacement was typed. Rows apply in order.
#[rustfmt::skip]
const FIELDS: &[(&str, &str, &str)] = &[
    // service create, service update
    ("ContainerSpec", "duplicate mount point", "--mount"),
    ("ContainerSpec", "is not a valid group", "--group"),
    ("ContainerSpec", "is not a valid repository", "--image"),
    ("ContainerSpec: Retries in HealthConfig", "", "--health-retries"),
    ("EndpointSpec", "dnsrr mode", "--endpoint-mode"),
    ("EndpointSpec", "", "--publish"),
    ("HostIP of IPv6", "", "--publish with an IPv6 address"),
    ("MaxConcurrent and TotalCompletions", "", "--max-concurrent and --replicas"),
    ("MaxConcurrent", "at least", "--max-concurrent"),
    ("MountType", "", "--mount type"),
    ("Starling.AutoRebalance", "", "--auto-rebalance"),
    ("Starling.DependsOn", "", "--depends-on"),
    ("Starling.Devices", "", "--device"),
    ("Starling.ProgressDeadline must be at least 1s, or null", "", "--progress-deadline must be at least 1s, or 0s"),
    ("Starling.ProgressDeadline", "", "--progress-deadline"),
    ("Starling.Schedule.Cron", "", "--schedule"),
    ("Starling.Schedule.TimeZone", "", "--schedule-timezone"),
    ("Starling.Schedule.Timeout", "", "--schedule-timeout"),
    ("Starling.Schedule.Window", "", "--schedule-window"),
    ("Starling.Schedule", "Starling.Schedule ", "--schedule"),
    ("Starling.SecretEnv", "", "--secret-env"),
    ("Starling.UpdateCanary", "", "--update-canary"),
    ("TaskTemplate.ContainerSpec.StopGracePeriod", "", "--stop-grace-period"),
    ("TaskTemplate.LogDriver", "", "--log-driver"),
    ("TaskTemplate.LogDriver", "over TLS", "--log-opt for"),
    // run, create, update
    ("CpuPeriod", "", "--cpu-period"),
    ("CpuShares", "", "--cpu-shares"),
    ("MemorySwappiness", "", "--memory-swappiness"),
    ("Retries in Healthcheck", "", "--health-retries"),
    // swarm init, swarm update
    ("DataPathPort", "", "--data-path-port"),
];

/// Returns the long names of the flags that were typed after the last subcommand.
pub(crate) fn typed(mut matches: &ArgMatches) -> Vec<String> {
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let ids = matches.ids().map(clap::Id::as_str);
    ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine))
        .map(|id| format!("--{}", id.replace('_', "-")))
        .collect()
}

/// Rewrites an error of the daemon to name the typed flag. `--device-add` counts as `--device`.
pub(crate) fn name_flags(typed: &[String], mut message: String) -> String {
    for (field, fragment, replacement) in FIELDS {
        let (flag, rest) = replacement.split_at(replacement.find(' ').unwrap_or(replacement.len()));
        let mut typed = typed.iter();
        if let Some(flag) = typed.find(|it| matches!(it.strip_prefix(flag), Some("" | "-add")))
            && message.contains(fragment)
        {
            message = message.replacen(field, &format!("{flag}{rest}"), 1);
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_the_flag_that_was_typed() {
        let twice = "Starling.Devices: /dev/a is given twice";
        for (line, sent, shown) in [
            (
                "service create --device /dev/a nginx",
                twice,
                "--device: /dev/a is given twice",
            ),
            (
                "service update --device-add /dev/a web",
                twice,
                "--device-add: /dev/a is given twice",
            ),
            ("service update --force web", twice, twice),
            (
                "service create -p 80:80 -p 80:81 --endpoint-mode vip nginx",
                "EndpointSpec: duplicate published ports provided",
                "--publish: duplicate published ports provided",
            ),
            (
                "run -c -1 nginx",
                "invalid CpuShares -1",
                "invalid --cpu-shares -1",
            ),
            (
                "swarm init --data-path-port 1",
                "invalid DataPathPort 1",
                "invalid --data-path-port 1",
            ),
        ] {
            let words = std::iter::once("starling").chain(line.split(' '));
            let matches = crate::command().try_get_matches_from(words).unwrap();
            assert_eq!(
                name_flags(&typed(&matches), sent.to_owned()),
                shown,
                "{line}"
            );
        }
    }
}
