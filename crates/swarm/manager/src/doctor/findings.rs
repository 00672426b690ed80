//! Turns the responses of hosts into findings, each with a remedy.

use super::paths::{FaultScope, Paths};
use super::questions::{Absent, Host, PortKind, ProbePlan};
use model::doctor::{Diagnosis, Finding, Heard, Problem, Reached, Symptoms, Tunnels};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The tolerated clock skew. More than this visibly reorders log lines and may invalidate certificates.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(1);
const LARGE_PACKETS: &str = "large packets";

/// A host's response.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) symptoms: Symptoms,
    /// How far the host's clock was ahead of the leader's when the response arrived, in nanoseconds.
    pub(super) ahead: i64,
}

/// Evaluates all responses, which are in the same order as the hosts in `plan`.
pub(super) fn diagnose(plan: &ProbePlan, answers: &[Option<Answer>]) -> Diagnosis {
    let mut evaluation = Evaluation {
        hosts: &plan.hosts,
        answers,
        found: Diagnosis {
            unchecked: plan.unchecked.clone(),
            ..Diagnosis::default()
        },
    };
    evaluation.absent(&plan.absent, plan.has_autolock);
    let lacks_networks = evaluation.problems();
    let mut troubled = match plan.is_all_encrypted {
        true => BTreeSet::new(),
        false => evaluation.tunnels(plan.data_port),
    };
    if lacks_networks {
        // Any host's published port may forward to a task on the affected host.
        troubled.extend(0..plan.hosts.len());
    }
    if plan.encrypted {
        let before = evaluation.found.findings.len();
        evaluation.encrypted(plan.data_port.saturating_add(1));
        evaluation.decrypted(plan.data_port.saturating_add(2));
        if plan.is_all_encrypted && evaluation.found.findings.len() > before {
            troubled.extend(0..plan.hosts.len());
        }
    }
    evaluation.ports(plan);
    evaluation.published(plan, &troubled);
    evaluation.resolvers();
    evaluation.clocks();
    let mut found = evaluation.found;
    let took_part = plan.hosts.iter().zip(answers);
    let took_part = took_part.filter(|(_, answer)| answer.is_some());
    found.hosts = took_part.map(|(host, _)| host.name.clone()).collect();
    // Put severe findings first and keep the order otherwise.
    found.findings.sort_by_key(|finding| !finding.severe);
    found
}

struct Evaluation<'a> {
    hosts: &'a [Host],
    answers: &'a [Option<Answer>],
    found: Diagnosis,
}

impl Evaluation<'_> {
    fn name(&self, index: usize) -> &str {
        &self.hosts[index].name
    }

    fn names(&self, indexes: impl IntoIterator<Item = usize>) -> Vec<String> {
        let names = indexes.into_iter().map(|index| self.name(index).to_owned());
        names.collect()
    }

    fn symptoms(&self) -> impl Iterator<Item = (usize, &Symptoms)> {
        let answers = self.answers.iter().enumerate();
        answers.filter_map(|(index, answer)| Some((index, &answer.as_ref()?.symptoms)))
    }

    /// Adds a finding about one host.
    fn of_host(&mut self, severe: bool, check: &str, host: String, problem: String, remedy: &str) {
        self.found.findings.push(Finding {
            severe,
            check: check.into(),
            from: Vec::new(),
            to: vec![host],
            problem,
            remedy: remedy.into(),
        });
    }

    /// Adds findings about paths between hosts. `describe` returns the problem and the remedy for each fault.
    fn of_paths(
        &mut self,
        severe: bool,
        check: &str,
        paths: &Paths,
        describe: impl Fn(&Fault<'_>) -> (String, String),
    ) {
        for extent in paths.faults() {
            let (from, to) = paths.hosts(&extent);
            let fault = Fault {
                evaluation: self,
                extent,
                from: &from,
                to: &to,
            };
            let (problem, remedy) = describe(&fault);
            let finding = Finding {
                severe,
                check: check.into(),
                from: self.names(from.iter().copied()),
                to: self.names(to.iter().copied()),
                problem,
                remedy,
            };
            self.found.findings.push(finding);
        }
    }

    fn absent(&mut self, absent: &[Absent], has_autolock: bool) {
        for node in absent {
            let it = problems::absent(&node.name, node.state, node.is_member, has_autolock);
            self.of_host(true, "node", node.name.clone(), it.text, &it.remedy);
        }
        for (index, answer) in self.answers.iter().enumerate() {
            if answer.is_none() {
                let name = self.name(index).to_owned();
                let problem = format!("{name} did not answer in time");
                let remedy = "check its load and its daemon's log, and try again";
                self.of_host(true, "node", name, problem, remedy);
            }
        }
    }

    /// Adds the problems that daemons report about their own hosts. Returns whether any host lacks a network.
    fn problems(&mut self) -> bool {
        let mut lacks_networks = false;
        for (host, answer) in self.hosts.iter().zip(self.answers) {
            let (name, Some(answer)) = (&host.name, answer) else {
                continue;
            };
            for known in answer.symptoms.problems.iter().flatten() {
                lacks_networks |= known.check == Problem::NETWORKS;
                let problem = format!("on {name}, {}", known.problem);
                self.of_host(
                    known.severe,
                    &known.check,
                    name.clone(),
                    problem,
                    &known.remedy,
                );
            }
        }
        lacks_networks
    }

    /// Whether the host's daemon has already reported why a published port does not respond.
    fn is_explained(&self, index: usize, port: u16) -> bool {
        let answer = self.answers[index].iter();
        let mut problems = answer.flat_map(|answer| answer.symptoms.problems.iter().flatten());
        problems.any(|problem| problem.port == Some(port))
    }

    /// Whether the host's daemon has reported that it has not taken its role, so that no manager may listen there.
    fn lacks_role(&self, index: usize) -> bool {
        let answer = self.answers[index].iter();
        let mut problems = answer.flat_map(|answer| answer.symptoms.problems.iter().flatten());
        problems.any(|problem| problem.check == Problem::ROLE)
    }

    /// Returns the hosts whose tunnels have a fault.
    fn tunnels(&mut self, port: u16) -> BTreeSet<usize> {
        let mut ends: BTreeMap<usize, Tunnels> = BTreeMap::new();
        let (mut none, mut busy) = (Vec::new(), Vec::new());
        for (index, symptoms) in self.symptoms() {
            match &symptoms.tunnels {
                Ok(tunnels) if tunnels.heard.is_empty() => busy.push(index),
                Ok(tunnels) => _ = ends.insert(index, tunnels.clone()),
                Err(why) => none.push((index, why.clone())),
            }
        }
        for name in self.names(busy) {
            let text = format!("tunnels of {name}: it is too busy");
            self.found.unchecked.push(text);
        }
        let mut troubled: BTreeSet<usize> = none.iter().map(|(index, _)| *index).collect();
        for (index, why) in none {
            let name = self.name(index).to_owned();
            let problem = format!("{name} cannot create tunnels to other hosts ({why})");
            let remedy = format!(
                "check that its kernel supports VXLAN ('modprobe vxlan') and that no other process on it uses UDP port {port}"
            );
            self.of_host(true, "tunnels", name, problem, &remedy);
        }
        if ends.len() < 2 {
            let text = "tunnels: fewer than two hosts can create one";
            self.found.unchecked.push(text.into());
            return troubled;
        }
        // Each fault masks the ones after it.
        let [mut closed, mut large, mut summed, mut stream] = [(); 4].map(|()| Paths::default());
        let heard = |from: usize, to: usize| -> Heard {
            let heard = ends.get(&to).and_then(|end| end.heard.get(from));
            heard.copied().unwrap_or_default()
        };
        for from in ends.keys().copied() {
            for to in ends.keys().copied().filter(|to| *to != from) {
                let (there, back) = (heard(from, to), heard(to, from));
                let any = there.small || there.summed || there.large;
                closed.note(from, to, any);
                if !any {
                    continue;
                }
                summed.note(from, to, there.summed);
                large.note(from, to, there.large);
                let packets = |heard: Heard| heard.small && heard.summed && heard.large;
                if packets(there) && packets(back) {
                    stream.note(from, to, there.stream);
                }
            }
        }
        self.of_paths(true, "tunnels", &closed, |fault| {
            let problem = format!("UDP port {port} {} is closed", fault.path());
            (problem, format!("open it in {}", fault.firewall()))
        });
        self.large_packets(&large, &ends);
        self.of_paths(true, "checksum offload", &summed, |fault| {
            let problem = format!(
                "packets with checksums {} are lost in the tunnels, while others arrive",
                fault.path()
            );
            (problem, fault.ethtool(&ends, "tx off"))
        });
        self.of_paths(true, "segmentation offload", &stream, |fault| {
            let problem = format!(
                "TCP {} gets stuck in the tunnels, while single packets arrive",
                fault.path()
            );
            let off = "tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off";
            (problem, fault.ethtool(&ends, off))
        });
        for paths in [&closed, &large, &summed, &stream] {
            for (from, to) in paths.faults().iter().map(|extent| paths.hosts(extent)) {
                troubled.extend(from.into_iter().chain(to));
            }
        }
        let mtu = ends.values().map(|end| end.mtu).max().unwrap_or_default();
        self.found.checked.push(format!(
            "the tunnels between them (UDP port {port}) in both directions, with small packets, packets of {mtu} bytes and TCP"
        ));
        troubled
    }

    /// `ends` has the hosts of all `lost` paths.
    fn large_packets(&mut self, lost: &Paths, ends: &BTreeMap<usize, Tunnels>) {
        self.of_paths(true, LARGE_PACKETS, lost, |fault| {
            let mtus = fault.from.iter().chain(fault.to);
            let mtus: BTreeSet<u32> = mtus.map(|index| ends[index].mtu).collect();
            let (least, most) = (mtus.first().copied(), mtus.last().copied());
            let (least, most) = (least.unwrap_or_default(), most.unwrap_or_default());
            let problem = format!(
                "packets of {most} bytes {} are lost in the tunnels, while small ones arrive",
                fault.path()
            );
            let remedy = match least == most {
                true => format!(
                    "raise the MTU of every device on the path to {most}, or lower the MTU of the hosts' devices ({}) to the path MTU",
                    fault.devices(ends)
                ),
                false => format!(
                    "give the hosts' devices ({}) the same MTU, which now ranges from {least} to {most}",
                    fault.devices(ends)
                ),
            };
            (problem, remedy)
        });
    }

    /// Only hosts with a task on an encrypted network have such tunnels.
    fn encrypted(&mut self, port: u16) {
        let ends = self.symptoms();
        let ends = ends.filter_map(|(index, s)| Some((index, s.encrypted.clone()?)));
        let ends: BTreeMap<usize, Vec<bool>> = ends.collect();
        if ends.len() < 2 {
            let text = "encrypted tunnels: fewer than two hosts have tasks on encrypted networks";
            self.found.unchecked.push(text.into());
            return;
        }
        let mut paths = Paths::default();
        for (to, asked) in &ends {
            for from in ends.keys().filter(|from| *from != to) {
                paths.note(*from, *to, asked.get(*from) == Some(&true));
            }
        }
        self.of_paths(true, "encrypted tunnels", &paths, |fault| {
            let problem = format!("UDP port {port} {} is closed", fault.path());
            let remedy = format!("open it in {} for encrypted networks", fault.firewall());
            (problem, remedy)
        });
        let text = format!("encrypted tunnels (UDP port {port})");
        self.found.checked.push(text);
    }

    /// Checks decrypted packets, which pass the firewall a second time. Only hosts that share a network have a tunnel.
    fn decrypted(&mut self, port: u16) {
        let ends: BTreeMap<usize, &Symptoms> = self.symptoms().collect();
        let is_open = |from: usize, to: &Symptoms| {
            to.encrypted
                .as_ref()
                .is_some_and(|asked| asked.get(from) == Some(&true))
        };
        let (mut paths, mut large, mut is_checked) = (Paths::default(), Paths::default(), false);
        let devices = ends.iter().map(|(index, it)| {
            let Tunnels { device, mtu, .. } = it.tunnels.as_ref().ok()?;
            let (device, mtu, heard) = (device.clone(), *mtu, Vec::new());
            Some((*index, Tunnels { device, mtu, heard }))
        });
        let devices = BTreeMap::from_iter(devices.flatten());
        for (to, receiver) in &ends {
            for from in receiver.decrypted.peers.iter().filter(|from| *from != to) {
                let sender = ends
                    .get(from)
                    .filter(|sender| sender.decrypted.peers.contains(to));
                // A tunnel needs its outer port open in both directions, which is a separate finding.
                if sender.is_some_and(|sender| is_open(*to, sender) && is_open(*from, receiver)) {
                    let is_heard = receiver.decrypted.heard.contains(from);
                    paths.note(*from, *to, is_heard);
                    if is_heard && devices.contains_key(from) && devices.contains_key(to) {
                        large.note(*from, *to, !receiver.decrypted.lost_large.contains(from));
                    }
                    is_checked = true;
                }
            }
        }
        self.of_paths(true, "encrypted tunnels", &paths, |fault| {
            let problem = format!("UDP port {port} is closed inside of the encrypted tunnels {}", fault.path());
            let hosts = fault.evaluation.names(fault.to.iter().copied()).join(", ");
            let remedy = format!("let the firewall of {hosts} accept incoming IPv6 traffic on the device starling-sec");
            (problem, remedy)
        });
        // The plain tunnels have the same path, and the same remedy.
        if (self.found.findings.iter()).all(|it| it.check != LARGE_PACKETS) {
            self.large_packets(&large, &devices);
        }
        if is_checked {
            let text = format!("the path inside them (UDP port {port})");
            self.found.checked.push(text);
        }
    }

    /// Checks the ports that must be open between hosts.
    fn ports(&mut self, plan: &ProbePlan) {
        let mut managers: BTreeMap<u16, Paths> = BTreeMap::new();
        let mut presences: BTreeMap<u16, Paths> = BTreeMap::new();
        let mut transfers: BTreeMap<u16, Paths> = BTreeMap::new();
        for (from, symptoms) in self.symptoms() {
            for (path, reached) in plan.paths[from].iter().zip(&symptoms.connections) {
                let ports = match path.what {
                    PortKind::Manager if self.lacks_role(path.to) => continue,
                    PortKind::Manager => &mut managers,
                    PortKind::Presence => &mut presences,
                    PortKind::Transfers => &mut transfers,
                    PortKind::Published { .. } => continue,
                };
                let paths = ports.entry(path.addr.port()).or_default();
                paths.note(from, path.to, *reached == Reached::Answered);
            }
        }
        for (port, paths) in &managers {
            self.of_paths(true, "managers", paths, |fault| {
                let problem = format!("TCP port {port} {} is closed", fault.path());
                (problem, format!("open it in {}", fault.firewall()))
            });
            let text = format!("TCP port {port} of managers");
            self.found.checked.push(text);
        }
        for (port, paths) in &transfers {
            self.of_paths(false, "transfers", paths, |fault| {
                let problem = format!("TCP port {port} {} is closed", fault.path());
                let remedy = format!(
                    "open it in {}, or transfers of images and moves of volumes fail",
                    fault.firewall()
                );
                (problem, remedy)
            });
            let text = format!("TCP port {port} for transfers");
            self.found.checked.push(text);
        }
        for (port, paths) in &presences {
            self.of_paths(false, "presence", paths, |fault| {
                let problem = format!("TCP port {port} {} is closed", fault.path());
                let remedy = format!(
                    "open it in {}, or tasks that died with their daemon are replaced after a minute, not immediately",
                    fault.firewall()
                );
                (problem, remedy)
            });
        }
        if !presences.is_empty() {
            let ports = presences.keys().map(ToString::to_string);
            let ports = ports.collect::<Vec<_>>().join(", ");
            let text = format!("the presence ports that managers probe (TCP {ports})");
            self.found.checked.push(text);
        }
    }

    fn published(&mut self, plan: &ProbePlan, troubled: &BTreeSet<usize>) {
        /// The outcomes of the connections to a port, by target host.
        type Visits = BTreeMap<usize, Vec<(usize, Reached)>>;
        let mut ports: BTreeMap<(u16, &PortKind), Visits> = BTreeMap::new();
        for (from, symptoms) in self.symptoms() {
            for (path, reached) in plan.paths[from].iter().zip(&symptoms.connections) {
                if let PortKind::Published { .. } = path.what {
                    let port = ports.entry((path.addr.port(), &path.what)).or_default();
                    port.entry(path.to).or_default().push((from, *reached));
                }
            }
        }
        let count = ports.len();
        let mut left_out = BTreeSet::new();
        let mut findings = Vec::new();
        for ((port, what), visits) in ports {
            let PortKind::Published { service, target } = what else {
                continue;
            };
            let fails = |visits: &[(usize, Reached)]| {
                let mut visits = visits.iter();
                visits.all(|(_, reached)| *reached != Reached::Answered)
            };
            let bad = visits
                .iter()
                .filter(|(to, visits)| fails(visits) && !self.is_explained(**to, port));
            // A port may forward to a task on another host, in which case the tunnels are at fault.
            let (hidden, bad): (Vec<_>, Vec<_>) = bad.partition(|(to, _)| troubled.contains(to));
            left_out.extend(hidden.into_iter().map(|(to, _)| *to));
            let everywhere = bad.len() == visits.len() && !bad.is_empty();
            let refused = bad.iter().flat_map(|(_, visits)| visits.iter());
            let mut refused = refused.map(|(_, reached)| *reached == Reached::Refused);
            if everywhere && refused.all(|refused| refused) {
                findings.push(Finding {
                    severe: true,
                    check: "published ports".into(),
                    from: Vec::new(),
                    to: self.names(bad.iter().map(|(to, _)| **to)),
                    problem: format!("TCP port {port} of service {service} refuses connections on all hosts"),
                    remedy: format!("check that its process listens on port {target} on all addresses, not only on 127.0.0.1"),
                });
                continue;
            }
            for (to, visits) in bad {
                let (name, from) = (self.name(*to), self.names(visits.iter().map(|(f, _)| *f)));
                findings.push(Finding {
                    severe: true,
                    check: "published ports".into(),
                    problem: format!(
                        "TCP port {port} of {name}, which service {service} publishes, does not answer {}",
                        from.join(" and ")
                    ),
                    remedy: format!("open it in the firewall of {name}"),
                    from,
                    to: vec![name.to_owned()],
                });
            }
        }
        self.found.findings.extend(findings);
        if !left_out.is_empty() {
            let names = self.names(left_out).join(", ");
            let text = format!("published ports of {names}: the tunnels have to work first");
            self.found.unchecked.push(text);
        }
        match count {
            0 => {}
            1 => self.found.checked.push("1 published port".into()),
            _ => self.found.checked.push(format!("{count} published ports")),
        }
    }

    fn resolvers(&mut self) {
        let mut silent = Vec::new();
        let mut asked = 0;
        for (index, symptoms) in self.symptoms() {
            asked += symptoms.resolvers;
            if !symptoms.silent_resolvers.is_empty() {
                silent.push((index, symptoms.silent_resolvers.len(), symptoms.resolvers));
            }
        }
        for (index, silent, of) in silent {
            let name = self.name(index).to_owned();
            let problem =
                format!("{silent} of {of} containers on {name} get no answer to DNS queries");
            let remedy = format!("restart the daemon of {name}, which answers them");
            self.of_host(true, "names", name, problem, &remedy);
        }
        if asked > 0 {
            self.found.checked.push(match asked {
                1 => "the resolver of 1 container".into(),
                _ => format!("the resolvers of {asked} containers"),
            });
        }
    }

    /// Compares each clock with the median, because the leader's clock may be the wrong one.
    fn clocks(&mut self) {
        let answers = self.answers.iter().enumerate();
        let ahead = answers.filter_map(|(index, answer)| Some((answer.as_ref()?.ahead, index)));
        let mut ahead: Vec<(i64, usize)> = ahead.collect();
        ahead.sort_unstable();
        let Some((middle, reference)) = ahead.get(ahead.len() / 2).copied() else {
            return;
        };
        for (ahead, index) in ahead.iter().copied() {
            let apart = Duration::from_nanos(ahead.abs_diff(middle));
            if apart <= MAX_CLOCK_SKEW {
                continue;
            }
            let (name, other) = (self.name(index).to_owned(), self.name(reference));
            let how = if ahead > middle { "ahead of" } else { "behind" };
            let seconds = apart.as_secs_f64();
            let problem = format!("the clock of {name} is {seconds:.1} s {how} that of {other}");
            let remedy = "synchronize all hosts with a time server, for example with chrony";
            self.of_host(false, "clocks", name, problem, remedy);
        }
        if ahead.len() > 1 {
            self.found.checked.push("clocks".into());
        }
    }
}

/// A group of paths that have the same fault.
struct Fault<'a> {
    evaluation: &'a Evaluation<'a>,
    extent: FaultScope,
    from: &'a BTreeSet<usize>,
    to: &'a BTreeSet<usize>,
}

impl Fault<'_> {
    fn path(&self) -> String {
        let name = |index: usize| self.evaluation.name(index);
        match self.extent {
            FaultScope::All => "between all hosts".into(),
            FaultScope::To(to) => format!("from all others to {}", name(to)),
            FaultScope::From(from) => format!("from {} to all others", name(from)),
            FaultScope::One(from, to) => format!("from {} to {}", name(from), name(to)),
        }
    }

    /// Describes which firewall to check.
    fn firewall(&self) -> String {
        match self.extent {
            FaultScope::All => "the firewalls of all hosts and between them".into(),
            FaultScope::To(host) | FaultScope::From(host) => {
                format!(
                    "the firewall of {0}, or between {0} and the others",
                    self.evaluation.name(host)
                )
            }
            FaultScope::One(..) => "the firewall between them".into(),
        }
    }

    fn devices(&self, ends: &BTreeMap<usize, Tunnels>) -> String {
        let indexes = self.from.union(self.to);
        let devices: BTreeSet<&str> = indexes.map(|index| ends[index].device.as_str()).collect();
        devices.into_iter().collect::<Vec<_>>().join(", ")
    }

    /// The remedy for a fault in the sender's network card.
    fn ethtool(&self, ends: &BTreeMap<usize, Tunnels>, off: &str) -> String {
        let commands = self.from.iter().map(|index| ends[index].device.as_str());
        let commands: BTreeSet<String> = commands
            .map(|device| format!("'ethtool -K {device} {off}'"))
            .collect();
        let commands: Vec<String> = commands.into_iter().collect();
        let hosts = self.evaluation.names(self.from.iter().copied()).join(", ");
        format!(
            "the network card's offload is faulty: turn it off with {} on {hosts}",
            commands.join(" or ")
        )
    }
}
