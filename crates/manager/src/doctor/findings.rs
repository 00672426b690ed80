//! What the answers of hosts mean, in words that say what helps.

use super::questions::{Host, Questions, What};
use super::ways::{Extent, Ways};
use model::NodeState;
use model::doctor::{Diagnosis, Finding, Heard, Problem, Reached, Symptoms, Tunnels};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Clocks that are further apart put lines of logs into a wrong order that people notice, and may make certificates void.
const CLOCKS_APART: Duration = Duration::from_secs(1);

/// What a host answered.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) symptoms: Symptoms,
    /// Nanoseconds by which its clock was ahead of ours when the answer came.
    pub(super) ahead: i64,
}

/// What all answers together mean; they are in the order of the hosts that were asked.
pub(super) fn diagnose(questions: &Questions, answers: &[Option<Answer>]) -> Diagnosis {
    let mut desk = Desk {
        hosts: &questions.hosts,
        answers,
        found: Diagnosis {
            unchecked: questions.unchecked.clone(),
            ..Diagnosis::default()
        },
    };
    desk.absent(&questions.absent);
    let lacks_networks = desk.problems();
    let mut troubled = desk.tunnels(questions.data_port);
    if lacks_networks {
        // Any host's published port may lead to a task there.
        troubled.extend(0..questions.hosts.len());
    }
    if questions.encrypted {
        desk.encrypted(questions.data_port.saturating_add(1));
        desk.decrypted(questions.data_port.saturating_add(2));
    }
    desk.ports(questions);
    desk.published(questions, &troubled);
    desk.resolvers();
    desk.clocks();
    let mut found = desk.found;
    let took_part = questions.hosts.iter().zip(answers);
    let took_part = took_part.filter(|(_, answer)| answer.is_some());
    found.hosts = took_part.map(|(host, _)| host.name.clone()).collect();
    // What breaks services now comes first; otherwise the order stays.
    found.findings.sort_by_key(|finding| !finding.severe);
    found
}

struct Desk<'a> {
    hosts: &'a [Host],
    answers: &'a [Option<Answer>],
    found: Diagnosis,
}

impl Desk<'_> {
    fn name(&self, place: usize) -> &str {
        &self.hosts[place].name
    }

    fn names(&self, places: impl IntoIterator<Item = usize>) -> Vec<String> {
        let names = places.into_iter().map(|place| self.name(place).to_owned());
        names.collect()
    }

    fn symptoms(&self) -> impl Iterator<Item = (usize, &Symptoms)> {
        let answers = self.answers.iter().enumerate();
        answers.filter_map(|(place, answer)| Some((place, &answer.as_ref()?.symptoms)))
    }

    /// About one host.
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

    /// About ways between hosts; `say` gets their words and makes the problem and the remedy of them.
    fn of_ways(
        &mut self,
        severe: bool,
        check: &str,
        ways: &Ways,
        say: impl Fn(&Fault<'_>) -> (String, String),
    ) {
        for extent in ways.faults() {
            let (from, to) = ways.hosts(&extent);
            let fault = Fault {
                desk: self,
                extent,
                from: &from,
                to: &to,
            };
            let (problem, remedy) = say(&fault);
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

    fn absent(&mut self, absent: &[(String, NodeState)]) {
        for (name, state) in absent {
            let state = match state {
                NodeState::Ready => "not in contact with the leader",
                state => state.name(),
            };
            let remedy = format!(
                "start its daemon and open TCP port 2377 from it to the managers, or remove it with 'starling node rm {name}'"
            );
            let problem = format!("{name} is {state}");
            self.of_host(true, "node", name.clone(), problem, &remedy);
        }
        for (place, answer) in self.answers.iter().enumerate() {
            if answer.is_none() {
                let name = self.name(place).to_owned();
                let problem = format!("{name} was asked and did not answer in time");
                let remedy = "see its load and the log of its daemon, and try again";
                self.of_host(true, "node", name, problem, remedy);
            }
        }
    }

    /// What daemons know of their own hosts. Returns whether one of them lacks a network.
    fn problems(&mut self) -> bool {
        let mut lacks_networks = false;
        for (host, answer) in self.hosts.iter().zip(self.answers) {
            let (name, Some(answer)) = (&host.name, answer) else {
                continue;
            };
            let Some(problems) = &answer.symptoms.problems else {
                let text = format!("what the daemon of {name} knows: older version, see its log");
                self.found.unchecked.push(text);
                continue;
            };
            for known in problems {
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

    /// The host's own daemon has said why a published port does not answer.
    fn is_explained(&self, place: usize, port: u16) -> bool {
        let answer = self.answers[place].iter();
        let mut problems = answer.flat_map(|answer| answer.symptoms.problems.iter().flatten());
        problems.any(|problem| problem.port == Some(port))
    }

    /// Returns the hosts whose tunnels have a fault.
    fn tunnels(&mut self, port: u16) -> BTreeSet<usize> {
        let mut ends: BTreeMap<usize, Tunnels> = BTreeMap::new();
        let (mut none, mut busy) = (Vec::new(), Vec::new());
        for (place, symptoms) in self.symptoms() {
            match &symptoms.tunnels {
                Ok(tunnels) if tunnels.heard.is_empty() => busy.push(place),
                Ok(tunnels) => _ = ends.insert(place, tunnels.clone()),
                Err(why) => none.push((place, why.clone())),
            }
        }
        for name in self.names(busy) {
            let text = format!("tunnels of {name}: it is too busy");
            self.found.unchecked.push(text);
        }
        let mut troubled: BTreeSet<usize> = none.iter().map(|(place, _)| *place).collect();
        for (place, why) in none {
            let name = self.name(place).to_owned();
            let problem = format!("{name} can have no tunnels to other hosts ({why})");
            let remedy = format!(
                "see that its kernel has VXLAN ('modprobe vxlan') and that no other program there uses UDP port {port}"
            );
            self.of_host(true, "tunnels", name, problem, &remedy);
        }
        if ends.len() < 2 {
            let text = "tunnels: there are no two hosts that could have one";
            self.found.unchecked.push(text.into());
            return troubled;
        }
        // Each fault hides those that come after it.
        let [mut closed, mut large, mut summed, mut stream] = [(); 4].map(|()| Ways::default());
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
        self.of_ways(true, "tunnels", &closed, |fault| {
            let problem = format!("UDP port {port} {} is closed", fault.way());
            (problem, format!("open it in {}", fault.firewall()))
        });
        self.of_ways(true, "large packets", &large, |fault| {
            let mtus = fault.from.iter().chain(fault.to);
            let mtus: BTreeSet<u32> = mtus.map(|place| ends[place].mtu).collect();
            let (least, most) = (mtus.first().copied(), mtus.last().copied());
            let (least, most) = (least.unwrap_or_default(), most.unwrap_or_default());
            let problem = format!(
                "packets of {most} bytes {} are lost in the tunnels, while small ones arrive",
                fault.way()
            );
            let remedy = match least == most {
                true => format!(
                    "raise the MTU of all that is on the way to {most}, or lower that of the hosts' own devices ({}) to what the way carries",
                    fault.devices(&ends)
                ),
                false => format!(
                    "give the hosts' devices ({}) the same MTU, which is from {least} to {most} now",
                    fault.devices(&ends)
                ),
            };
            (problem, remedy)
        });
        self.of_ways(true, "checksum offload", &summed, |fault| {
            let problem = format!(
                "packets with checksums {} are lost in the tunnels, while others arrive",
                fault.way()
            );
            (problem, fault.ethtool(&ends, "tx off"))
        });
        self.of_ways(true, "segmentation offload", &stream, |fault| {
            let problem = format!(
                "TCP {} gets stuck in the tunnels, while single packets arrive",
                fault.way()
            );
            let off = "tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off";
            (problem, fault.ethtool(&ends, off))
        });
        for ways in [&closed, &large, &summed, &stream] {
            for (from, to) in ways.faults().iter().map(|extent| ways.hosts(extent)) {
                troubled.extend(from.into_iter().chain(to));
            }
        }
        let mtu = ends.values().map(|end| end.mtu).max().unwrap_or_default();
        self.found.checked.push(format!(
            "the tunnels between them (UDP port {port}) both ways, with small packets, packets of {mtu} bytes and TCP"
        ));
        troubled
    }

    /// Only hosts with a task on an encrypted network have such tunnels.
    fn encrypted(&mut self, port: u16) {
        let ends = self.symptoms();
        let ends = ends.filter_map(|(place, s)| Some((place, s.encrypted.clone()?)));
        let ends: BTreeMap<usize, Vec<bool>> = ends.collect();
        if ends.len() < 2 {
            let text = "encrypted tunnels: there are no two hosts with tasks on encrypted networks";
            self.found.unchecked.push(text.into());
            return;
        }
        let mut ways = Ways::default();
        for (to, asked) in &ends {
            for from in ends.keys().filter(|from| *from != to) {
                ways.note(*from, *to, asked.get(*from) == Some(&true));
            }
        }
        self.of_ways(true, "encrypted tunnels", &ways, |fault| {
            let problem = format!("UDP port {port} {} is closed", fault.way());
            let remedy = format!("open it in {} for encrypted networks", fault.firewall());
            (problem, remedy)
        });
        let text = format!("encrypted tunnels (UDP port {port})");
        self.found.checked.push(text);
    }

    /// What comes out of encrypted tunnels meets the firewall again. Only hosts that share a network have a tunnel.
    fn decrypted(&mut self, port: u16) {
        let ends: BTreeMap<usize, &Symptoms> = self.symptoms().collect();
        let is_open = |from: usize, to: &Symptoms| {
            to.encrypted
                .as_ref()
                .is_some_and(|asked| asked.get(from) == Some(&true))
        };
        let (mut ways, mut is_checked) = (Ways::default(), false);
        for (to, receiver) in &ends {
            for from in &receiver.decrypted.peers {
                let sender = ends
                    .get(from)
                    .filter(|sender| sender.decrypted.peers.contains(to));
                // A tunnel needs its outer port both ways, and that has a finding of its own.
                if sender.is_some_and(|sender| is_open(*to, sender) && is_open(*from, receiver)) {
                    ways.note(*from, *to, receiver.decrypted.heard.contains(from));
                    is_checked = true;
                }
            }
        }
        self.of_ways(true, "encrypted tunnels", &ways, |fault| {
            let problem = format!("UDP port {port} is closed inside of the encrypted tunnels {}", fault.way());
            let hosts = fault.desk.names(fault.to.iter().copied()).join(", ");
            let remedy = format!("let the firewall of {hosts} accept what comes in by the device starling-sec, which is IPv6");
            (problem, remedy)
        });
        if is_checked {
            let text = format!("the way inside of them (UDP port {port})");
            self.found.checked.push(text);
        }
    }

    /// The ports that hosts need of one another.
    fn ports(&mut self, questions: &Questions) {
        let mut managers: BTreeMap<u16, Ways> = BTreeMap::new();
        let mut presences: BTreeMap<u16, Ways> = BTreeMap::new();
        for (from, symptoms) in self.symptoms() {
            for (way, reached) in questions.ways[from].iter().zip(&symptoms.connections) {
                let ports = match way.what {
                    What::Manager => &mut managers,
                    What::Presence => &mut presences,
                    What::Published { .. } => continue,
                };
                let ways = ports.entry(way.addr.port()).or_default();
                ways.note(from, way.to, *reached == Reached::Answered);
            }
        }
        for (port, ways) in &managers {
            self.of_ways(true, "managers", ways, |fault| {
                let problem = format!("TCP port {port} {} is closed", fault.way());
                (problem, format!("open it in {}", fault.firewall()))
            });
            let text = format!("TCP port {port} of managers");
            self.found.checked.push(text);
        }
        for (port, ways) in &presences {
            self.of_ways(false, "presence", ways, |fault| {
                let problem = format!("TCP port {port} {} is closed", fault.way());
                let remedy = format!(
                    "open it in {}, or tasks that died with their daemon are replaced after a minute, not at once",
                    fault.firewall()
                );
                (problem, remedy)
            });
        }
        if !presences.is_empty() {
            let ports = presences.keys().map(ToString::to_string);
            let ports = ports.collect::<Vec<_>>().join(", ");
            let text = format!("the ports by which managers see hosts (TCP {ports})");
            self.found.checked.push(text);
        }
    }

    fn published(&mut self, questions: &Questions, troubled: &BTreeSet<usize>) {
        /// What became of the visits to a port, by host.
        type Visits = BTreeMap<usize, Vec<(usize, Reached)>>;
        let mut ports: BTreeMap<(u16, &What), Visits> = BTreeMap::new();
        for (from, symptoms) in self.symptoms() {
            for (way, reached) in questions.ways[from].iter().zip(&symptoms.connections) {
                if let What::Published { .. } = way.what {
                    let port = ports.entry((way.addr.port(), &way.what)).or_default();
                    port.entry(way.to).or_default().push((from, *reached));
                }
            }
        }
        let count = ports.len();
        let mut left_out = BTreeSet::new();
        let mut findings = Vec::new();
        for ((port, what), visits) in ports {
            let What::Published { service, target } = what else {
                continue;
            };
            let fails = |visits: &[(usize, Reached)]| {
                let mut visits = visits.iter();
                visits.all(|(_, reached)| *reached != Reached::Answered)
            };
            let bad = visits
                .iter()
                .filter(|(to, visits)| fails(visits) && !self.is_explained(**to, port));
            // A port may lead to a task on another host. Then the tunnels are the fault.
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
                    remedy: format!("see that its program listens on port {target} of all addresses, not of 127.0.0.1 alone"),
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
        for (place, symptoms) in self.symptoms() {
            asked += symptoms.resolvers;
            if !symptoms.silent_resolvers.is_empty() {
                silent.push((place, symptoms.silent_resolvers.len(), symptoms.resolvers));
            }
        }
        for (place, silent, of) in silent {
            let name = self.name(place).to_owned();
            let problem = format!(
                "{silent} of {of} containers on {name} get no answer when they ask for names"
            );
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

    /// Compares with the host in the middle: the leader's clock may be the one that is wrong.
    fn clocks(&mut self) {
        let answers = self.answers.iter().enumerate();
        let ahead = answers.filter_map(|(place, answer)| Some((answer.as_ref()?.ahead, place)));
        let mut ahead: Vec<(i64, usize)> = ahead.collect();
        ahead.sort_unstable();
        let Some((middle, reference)) = ahead.get(ahead.len() / 2).copied() else {
            return;
        };
        for (ahead, place) in ahead.iter().copied() {
            let apart = Duration::from_nanos(ahead.abs_diff(middle));
            if apart <= CLOCKS_APART {
                continue;
            }
            let (name, other) = (self.name(place).to_owned(), self.name(reference));
            let how = if ahead > middle { "ahead of" } else { "behind" };
            let seconds = apart.as_secs_f64();
            let problem = format!("the clock of {name} is {seconds:.1} s {how} that of {other}");
            let remedy = "let all hosts follow a time server, for example with chrony";
            self.of_host(false, "clocks", name, problem, remedy);
        }
        if ahead.len() > 1 {
            self.found.checked.push("clocks".into());
        }
    }
}

/// Ways that have the same fault.
struct Fault<'a> {
    desk: &'a Desk<'a>,
    extent: Extent,
    from: &'a BTreeSet<usize>,
    to: &'a BTreeSet<usize>,
}

impl Fault<'_> {
    fn way(&self) -> String {
        let name = |place: usize| self.desk.name(place);
        match self.extent {
            Extent::All => "between all hosts".into(),
            Extent::To(to) => format!("from all others to {}", name(to)),
            Extent::From(from) => format!("from {} to all others", name(from)),
            Extent::One(from, to) => format!("from {} to {}", name(from), name(to)),
        }
    }

    /// Where to look.
    fn firewall(&self) -> String {
        match self.extent {
            Extent::All => "the firewalls of all hosts and between them".into(),
            Extent::To(host) | Extent::From(host) => {
                format!(
                    "the firewall of {0}, or between {0} and the others",
                    self.desk.name(host)
                )
            }
            Extent::One(..) => "the firewall between them".into(),
        }
    }

    fn devices(&self, ends: &BTreeMap<usize, Tunnels>) -> String {
        let places = self.from.union(self.to);
        let devices: BTreeSet<&str> = places.map(|place| ends[place].device.as_str()).collect();
        devices.into_iter().collect::<Vec<_>>().join(", ")
    }

    /// The sender's network card is at fault.
    fn ethtool(&self, ends: &BTreeMap<usize, Tunnels>, off: &str) -> String {
        let commands = self.from.iter().map(|place| ends[place].device.as_str());
        let commands: BTreeSet<String> = commands
            .map(|device| format!("'ethtool -K {device} {off}'"))
            .collect();
        let commands: Vec<String> = commands.into_iter().collect();
        let hosts = self.desk.names(self.from.iter().copied()).join(", ");
        format!(
            "the network card does this work badly: let the kernel do it, with {} on {hosts}",
            commands.join(" or ")
        )
    }
}
