//! The `--qemu` flags of `machine create`.

use super::Vm;
use super::image::DEFAULT_IMAGE;
use crate::download::Source;
use crate::ssh::Login;
use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};

/// docker-machine's defaults, with sizes in MiB.
const CPUS: u16 = 1;
const MEMORY: u32 = 1024;
const DISK_SIZE: u32 = 20_000;
/// With fewer MiB, a cloud image's kernel cannot unpack its initramfs.
const MIN_MEMORY: i64 = 256;
/// QEMU's limit without an IOMMU.
const MAX_CPUS: i64 = 255;

#[derive(Debug, Clone, Default, PartialEq, Args)]
pub(crate) struct QemuFlags {
    /// Cloud image, in qcow2 or raw format (default: Debian's genericcloud)
    #[arg(long, value_name = "FILE|URL", value_parser = absolute)]
    qemu_image: Option<String>,
    /// Number of CPUs (default 1)
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=MAX_CPUS))]
    qemu_cpu_count: Option<u16>,
    /// Memory in MB (default 1024)
    #[arg(long, value_name = "MB", value_parser = value_parser!(u32).range(MIN_MEMORY..))]
    qemu_memory: Option<u32>,
    /// Size of the disk in MB (default 20000)
    #[arg(long, value_name = "MB", value_parser = value_parser!(u32).range(1..))]
    qemu_disk_size: Option<u32>,
    /// Make a port of the machine reachable at the address of 'machine ip': [LOCAL:]PORT[/udp]
    #[arg(long, value_name = "PORT", value_parser = Port::parse)]
    qemu_publish: Vec<Port>,
    /// Emulate the processor even if KVM is available
    #[arg(long)]
    qemu_no_kvm: bool,
}

/// A port that is forwarded to the machine.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Port {
    pub(super) local: u16,
    pub(super) target: u16,
    pub(super) is_udp: bool,
}

impl Port {
    fn parse(text: &str) -> Result<Port, &'static str> {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (local, target) = ports.split_once(':').unwrap_or((ports, ports));
        match (local.parse(), target.parse(), protocol) {
            (Ok(local @ 1..), Ok(target @ 1..), "tcp" | "udp") => Ok(Port {
                local,
                target,
                is_udp: protocol == "udp",
            }),
            _ => Err("write [LOCAL:]PORT[/udp], such as 8080:80"),
        }
    }
}

/// A repeated command may run in another directory.
fn absolute(text: &str) -> client::Result<String> {
    Ok(match Source::parse(text)? {
        Source::File(path) => path.display().to_string(),
        Source::Url(url) => url,
    })
}

impl QemuFlags {
    pub(crate) fn is_given(&self) -> bool {
        *self != QemuFlags::default()
    }

    /// Returns the settings. An absent flag keeps the value of the existing machine.
    pub(crate) fn vm(&self, existing: Option<&Vm>) -> Vm {
        let old = existing.cloned().unwrap_or_else(|| Vm {
            login: Login::default(),
            number: 0,
            image: DEFAULT_IMAGE.into(),
            cpus: CPUS,
            memory: MEMORY,
            disk_size: DISK_SIZE,
            ports: Vec::new(),
            is_emulated: false,
        });
        let ports = Some(self.qemu_publish.clone()).filter(|ports| !ports.is_empty());
        Vm {
            image: self.qemu_image.clone().unwrap_or(old.image),
            cpus: self.qemu_cpu_count.unwrap_or(old.cpus),
            memory: self.qemu_memory.unwrap_or(old.memory),
            disk_size: self.qemu_disk_size.unwrap_or(old.disk_size),
            ports: ports.unwrap_or(old.ports),
            is_emulated: self.qemu_no_kvm || old.is_emulated,
            ..old
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn flags(line: &str) -> Result<QemuFlags, clap::Error> {
        let command = QemuFlags::augment_args(clap::Command::new("create").no_binary_name(true));
        QemuFlags::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)
    }

    #[test]
    fn absent_flags_keep_their_values() {
        let first = flags("--qemu-memory=2048 --qemu-image=/a --qemu-publish=5353:53/udp");
        let first = first.unwrap().vm(None);
        let second = flags("--qemu-cpu-count=2").unwrap().vm(Some(&first));
        let port = Port {
            local: 5353,
            target: 53,
            is_udp: true,
        };
        assert_eq!((first.cpus, first.memory), (1, 2048));
        assert_eq!(first.ports, [port]);
        assert_eq!(second, Vm { cpus: 2, ..first });
    }

    #[test]
    fn bad_values_are_refused() {
        for line in [
            "--qemu-memory=2",
            "--qemu-cpu-count=0",
            "--qemu-publish=0",
            "--qemu-publish=1:2:3",
            "--qemu-publish=80/sctp",
            "--qemu-image=ftp://a.example/b",
            "--qemu-image=https://me@a.example/b",
            "--qemu-image=https://a.example",
        ] {
            assert!(flags(line).is_err(), "{line}");
        }
    }
}
