//! A container's attachments, saved next to its namespace so that a new daemon can adopt it.
//!
//! The format is one `KIND VALUE...` entry per line. Unknown kinds are ignored.

use super::Joining;
use super::outside::Outside;
use crate::kernel::{KernelContext, KernelError, Namespace};
use ipnet::{IpNet, Ipv4Net};
use model::TaskId;
use model::network::{Attachment, Port, Protocol, PublishMode};
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

const EXTENSION: &str = "joined";

/// One container's attachments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) joining: Joining,
    /// Its address on the gateway bridge.
    pub(crate) outside: Option<Ipv4Net>,
}

/// The path of a container's namespace.
pub(crate) fn namespace_path(dir: &Path, task: &TaskId) -> PathBuf {
    dir.join(task.as_str())
}

/// How the host and its clients reach a task's container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostAccess {
    /// The container's address on the gateway bridge, and that of the bridge.
    pub address: Option<(Ipv4Net, Ipv4Addr)>,
    /// Its host-mode ports.
    pub ports: Vec<Port>,
}

impl HostAccess {
    /// Reads the record beside a task's namespace. `None` if the task is not attached.
    pub fn of(namespace: &Path) -> Option<HostAccess> {
        let record = Record::beside(namespace)?;
        let with_gateway = |own| (own, Outside::of(own).gateway());
        Some(HostAccess {
            address: record.outside.map(with_gateway),
            ports: record.joining.ports,
        })
    }
}

impl Record {
    /// Reads the record beside a task's namespace, if it can.
    pub(crate) fn beside(namespace: &Path) -> Option<Record> {
        let text = fs::read_to_string(namespace.with_extension(EXTENSION)).ok()?;
        Record::parse(namespace.file_name()?.to_str()?.into(), &text)
    }

    /// Writes the record atomically.
    pub(crate) fn save(&self, dir: &Path) -> Result<(), KernelError> {
        let path = namespace_path(dir, &self.joining.task).with_extension(EXTENSION);
        let saved = disk::replace(&path, disk::PUBLIC)
            .durability(disk::Durability::Process)
            .write(self.text());
        saved.tried(|| format!("write {}", path.display()))
    }

    /// Whether `task` has a record, which means that its setup was started.
    pub(crate) fn is_there(dir: &Path, task: &TaskId) -> bool {
        namespace_path(dir, task).with_extension(EXTENSION).exists()
    }

    /// Removes the record of `task`, if it exists.
    pub(crate) fn remove(dir: &Path, task: &TaskId) -> Result<(), KernelError> {
        let path = namespace_path(dir, task).with_extension(EXTENSION);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.tried(|| format!("remove {}", path.display())),
        }
    }

    /// All containers whose namespaces still exist. Leftovers from an earlier boot are removed, and unreadable records
    /// are left untouched.
    pub(crate) fn all(dir: &Path) -> Result<Vec<(Record, Namespace)>, KernelError> {
        let tried = || format!("read the directory {}", dir.display());
        let mut all = Vec::new();
        for entry in fs::read_dir(dir).tried(tried)? {
            let path = entry.tried(tried)?.path();
            if path
                .extension()
                .is_none_or(|extension| extension != EXTENSION)
            {
                continue;
            }
            let Some(task) = path.file_stem().and_then(|stem| stem.to_str()) else {
                continue;
            };
            let task = TaskId::from(task);
            let Some(namespace) = Namespace::open(&namespace_path(dir, &task))? else {
                Namespace::remove(&namespace_path(dir, &task))?;
                Record::remove(dir, &task)?;
                continue;
            };
            let text = fs::read_to_string(&path).tried(|| format!("read {}", path.display()))?;
            match Record::parse(task, &text) {
                Some(record) => all.push((record, namespace)),
                None => tracing::warn!(
                    path = %path.display(),
                    "a container's network record cannot be read: leaving its network unchanged"
                ),
            }
        }
        Ok(all)
    }

    fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        for Attachment { network, addresses } in &self.joining.attachments {
            let _ = write!(text, "network {network}");
            for address in addresses {
                let _ = write!(text, " {address}");
            }
            text.push('\n');
        }
        if let Some(address) = self.outside {
            let _ = writeln!(text, "outside {address}");
        }
        for port in &self.joining.ports {
            let protocol = port.protocol.name();
            let _ = write!(text, "port {protocol} {} {}", port.published, port.target);
            if let Some(address) = port.address {
                let _ = write!(text, " {address}");
            }
            text.push('\n');
        }
        for address in &self.joining.nameservers {
            let _ = writeln!(text, "nameserver {address}");
        }
        if let Some(marks) = &self.joining.gate {
            let _ = writeln!(text, "gate {}", marks.display());
        }
        text
    }

    fn parse(task: TaskId, text: &str) -> Option<Record> {
        let (mut attachments, mut outside, mut nameservers) = (Vec::new(), None, Vec::new());
        let (mut ports, mut gate) = (Vec::new(), None);
        for line in text.lines() {
            let mut words = line.split(' ');
            match words.next()? {
                "network" => {
                    let network = words.next()?.into();
                    let addresses: Result<Vec<IpNet>, _> = words.map(str::parse).collect();
                    attachments.push(Attachment {
                        network,
                        addresses: addresses.ok()?,
                    });
                }
                "outside" => outside = Some(words.next()?.parse().ok()?),
                "port" => ports.push(Port {
                    name: String::new(),
                    protocol: Protocol::named(words.next()?)?,
                    published: words.next()?.parse().ok()?,
                    target: words.next()?.parse().ok()?,
                    mode: PublishMode::Host,
                    address: words.next().map(str::parse).transpose().ok()?,
                }),
                "nameserver" => nameservers.push(words.next()?.parse().ok()?),
                "gate" => gate = Some(line.split_once(' ')?.1.into()),
                _ => {}
            }
        }
        let joining = Joining {
            task,
            attachments,
            outside: outside.is_some(),
            ports,
            nameservers,
            gate,
        };
        Some(Record { joining, outside })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_as_it_was_written() {
        let text = "network net1 10.0.1.5/24 fd00::5/64\nnetwork net2 10.0.2.7/24\noutside 172.18.0.3/16\nport udp 5353 53\nport tcp 8080 80 127.0.0.1\nnameserver 1.1.1.1\ngate /run/a b/gate\n";
        let record = Record::parse("t".into(), text).unwrap();
        assert_eq!(record.text(), text);
        assert!(record.joining.outside);
        assert_eq!(record.joining.attachments[0].addresses.len(), 2);
        let later = format!("{text}colour blue\n");
        assert_eq!(Record::parse("t".into(), &later), Some(record));
        assert_eq!(Record::parse("t".into(), "outside nowhere"), None);
    }
}
