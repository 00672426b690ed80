//! Compares a project's data with what the swarm has under the same names. It changes nothing.

use super::layout::Data;
use super::verdict::{self, Existing, Verdict};
use super::{Run, Step};
use crate::report::Level;
use api_types::swarm::Node;
use client::{Error, Result};
use std::collections::BTreeMap;

impl<'a> Run<'a> {
    /// Reports data of the project that a deployed stack has not got.
    pub(super) async fn compare_with_stack(&mut self, data: &[Data]) -> Result<()> {
        let (name, host) = (&self.old.project.name, &self.old.info.name);
        let remedy = format!(
            "If the project has the data to keep, run 'starling stack rm {name}', and repeat the command"
        );
        if !self.old.running().is_empty() {
            self.report.add(Level::Error, &format!("project {name}"), format!(
                "it runs on {host}, but stack {name} is deployed too, and gets none of its writes. {remedy}; otherwise stop the project"
            ));
            return Ok(());
        }
        for data in data {
            let why = match self.copied(&data.name).map(str::to_owned) {
                _ if self.is_in_place(data) => continue,
                Some(copied) if copied == self.theirs(data).await? => continue,
                Some(_) => format!("its files on {host} have changed since they were copied"),
                None => "no complete copy of it is recorded".into(),
            };
            let text = format!("{why}, but stack {name} is deployed, and keeps its own. {remedy}");
            (self.report).add(Level::Error, &format!("volume {}", data.name), text);
        }
        Ok(())
    }

    pub(super) async fn plan<'d>(
        &mut self,
        data: &'d [Data],
        default: &'a Node,
        is_stopped: bool,
    ) -> Result<Vec<Step<'d>>>
    where
        'a: 'd,
    {
        let (target, host) = (self.target, &self.old.info.name);
        let claim_of = |data: &Data| target.claims.iter().find(|it| it.volume == data.name);
        let mut fixed = BTreeMap::new();
        for data in data {
            let name = &data.name;
            let own = match self.is_in_place(data) {
                true => self.own_node(),
                false => None,
            };
            let mut node = own;
            if let Some(claim) = claim_of(data) {
                node = target.nodes.iter().find(|it| it.id == claim.node_id);
                if node.is_none_or(|it| own.is_some_and(|own| own.id != it.id)) {
                    return Err(Error::Failed(format!(
                        "the swarm has claimed another volume {name} on {}: to give that up, run 'starling volume release {name}'",
                        claim.host
                    )));
                }
            }
            fixed.extend(node.map(|node| (name.as_str(), node)));
        }
        let nodes = verdict::place(data, &fixed, default).map_err(Error::Failed)?;
        let mut steps = Vec::new();
        for (data, node) in data.iter().zip(nodes) {
            let (name, object) = (&data.name, format!("volume {}", data.name));
            if self.is_in_place(data) {
                (self.session.console).line(format!("{object} on {host}: used in place"))?;
                continue;
            }
            let user = target.services.iter().find(|it| {
                let containers = it.spec.task_template.container_spec.iter();
                (containers.flat_map(|it| &it.mounts)).any(|it| it.source == *name)
            });
            if let Some(user) = user {
                self.report.add(Level::Error, &object, format!(
                    "the swarm's service {} has a volume of this name: remove that service, or share its volume with --skip {name}",
                    user.spec.name
                ));
                continue;
            }
            let Some(ours) = self.ours(data, node).await?.filter(|it| it.has_files()) else {
                steps.push((data, node, Verdict::Fill));
                continue;
            };
            let theirs = match is_stopped {
                true => Some(self.theirs(data).await?),
                false => None,
            };
            let existing = Existing {
                ours: &ours.checksum(),
                theirs: theirs.as_deref(),
                copied: self.copied(name),
                is_claimed: claim_of(data).is_some(),
                may_overwrite: self.args.overwrite.contains(name),
            };
            match existing.verdict() {
                Verdict::Conflict => self.report.add(Level::Error, &object, format!(
                    "on {}, it has files that are no unchanged copy of the project's: to delete them, pass --overwrite {name}, or to keep them, --skip {name}",
                    node.description.hostname
                )),
                verdict => steps.push((data, node, verdict)),
            }
        }
        Ok(steps)
    }
}
