//! Replaces the API fields in the daemon's validation errors with the flags that set them.

use clap::ArgMatches;
use clap::parser::ValueSource;
use notation::reason::Field;

/// Each row has a field, the daemon's words for it, and their replacement. A row
/// applies only if the first flag of its replacement was typed. Rows apply in order.
#[rustfmt::skip]
const FIELDS: &[(Field, &str, &str)] = &[
    // service create, service update
    (Field::Mounts, "ContainerSpec", "--mount"),
    (Field::Groups, "ContainerSpec", "--group"),
    (Field::Image, "ContainerSpec", "--image"),
    (Field::TaskHealthRetries, "ContainerSpec: Retries in HealthConfig", "--health-retries"),
    (Field::EndpointMode, "EndpointSpec", "--endpoint-mode"),
    (Field::EndpointMode, "EndpointSpec", "--publish"),
    (Field::Ports, "EndpointSpec", "--publish"),
    (Field::HostIp, "HostIP of IPv6", "--publish with an IPv6 address"),
    (Field::Job, "MaxConcurrent and TotalCompletions", "--max-concurrent and --replicas"),
    (Field::MaxConcurrent, "MaxConcurrent", "--max-concurrent"),
    (Field::MountType, "MountType", "--mount type"),
    (Field::AutoRebalance, "Starling.AutoRebalance", "--auto-rebalance"),
    (Field::DependsOn, "Starling.DependsOn", "--depends-on"),
    (Field::Devices, "Starling.Devices", "--device"),
    (Field::ProgressDeadline, "Starling.ProgressDeadline must be at least 1s, or null", "--progress-deadline must be at least 1s, or 0s"),
    (Field::ProgressDeadline, "Starling.ProgressDeadline", "--progress-deadline"),
    (Field::Cron, "Starling.Schedule.Cron", "--schedule"),
    (Field::TimeZone, "Starling.Schedule.TimeZone", "--schedule-timezone"),
    (Field::ScheduleTimeout, "Starling.Schedule.Timeout", "--schedule-timeout"),
    (Field::ScheduleWindow, "Starling.Schedule.Window", "--schedule-window"),
    (Field::Schedule, "Starling.Schedule", "--schedule"),
    (Field::SecretEnv, "Starling.SecretEnv", "--secret-env"),
    (Field::UpdateCanary, "Starling.UpdateCanary", "--update-canary"),
    (Field::StopGracePeriod, "TaskTemplate.ContainerSpec.StopGracePeriod", "--stop-grace-period"),
    (Field::LogDriver, "TaskTemplate.LogDriver", "--log-driver"),
    (Field::LogOptions, "TaskTemplate.LogDriver", "--log-driver"),
    (Field::LogOptions, "TaskTemplate.LogDriver", "--log-opt for"),
    // run, create, update
    (Field::CpuPeriod, "CpuPeriod", "--cpu-period"),
    (Field::CpuShares, "CpuShares", "--cpu-shares"),
    (Field::MemorySwappiness, "MemorySwappiness", "--memory-swappiness"),
    (Field::HealthRetries, "Retries in Healthcheck", "--health-retries"),
    // swarm init, swarm update
    (Field::DataPathPort, "DataPathPort", "--data-path-port"),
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
pub(crate) fn name_flags(typed: &[String], field: Field, mut message: String) -> String {
    for (_, words, replacement) in FIELDS.iter().filter(|row| row.0 == field) {
        let (flag, rest) = replacement.split_at(replacement.find(' ').unwrap_or(replacement.len()));
        let mut typed = typed.iter();
        if let Some(flag) = typed.find(|it| matches!(it.strip_prefix(flag), Some("" | "-add"))) {
            message = message.replacen(words, &format!("{flag}{rest}"), 1);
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
                name_flags(
                    &typed(&matches),
                    // Only Starling has devices, and it names the field itself.
                    notation::reason::released::field(sent).unwrap_or(Field::Devices),
                    sent.to_owned()
                ),
                shown,
                "{line}"
            );
        }
    }

    #[test]
    fn the_field_chooses_the_flag() {
        let typed = ["--mount".to_owned(), "--group".to_owned()];
        let shown = |field| name_flags(&typed, field, "ContainerSpec: reworded".to_owned());
        assert_eq!(shown(Field::Groups), "--group: reworded");
        assert_eq!(shown(Field::Mounts), "--mount: reworded");
    }
}
