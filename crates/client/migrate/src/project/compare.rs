//! Compares a service that a deploy would create with the container that it replaces. No I/O.
//!
//! A finding names variables and files, but never shows their content.

use super::access::{READ, User};
use super::layout::{Data, Origin, is_within, name_of, relative, service_of};
use super::survey::bound_by_default;
use crate::decide::archive::Member;
use crate::decide::volumes::is_anonymous;
use crate::report::{Level, Report};
use api_types::container::{Config, Container, Summary};
use api_types::image::ImageConfig;
use api_types::service::ServiceSpec;
use api_types::stack_record::RecordedFile;
use api_types::task::ContainerSpec;
use base64::prelude::{BASE64_STANDARD, Engine};
use console::reference::Reference;
use ipnet::IpNet;
use notation::path::{absolute, clean};
use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The digits of a container's default host name.
const SHORT_ID_DIGITS: usize = 12;

/// Reports what concerns one service.
pub(super) struct Findings<'a> {
    pub(super) report: &'a mut Report,
    pub(super) service: &'a str,
    /// Without a rehearsal, the deploy is another command, which may get other files.
    pub(super) is_rehearsed: bool,
}

impl Findings<'_> {
    pub(super) fn warns(&mut self, text: &str) {
        (self.report).add(Level::Step, &format!("service {}", self.service), text);
    }

    /// `what` identifies the finding for `--accept`.
    pub(super) fn refuses(&mut self, what: &str, text: &str) {
        let service = self.service;
        (self.report).refuse(
            &format!("service {service}"),
            &format!("{service}:{what}"),
            text,
        );
    }

    /// Refuses what would make the rehearsed service fail.
    pub(super) fn fails(&mut self, what: &str, text: &str) {
        match self.is_rehearsed {
            true => self.refuses(what, text),
            false => self.warns(text),
        }
    }
}

/// A service's container on the old host.
#[derive(Default)]
pub(super) struct Original {
    pub(super) summary: Summary,
    pub(super) details: Container,
    /// The name of its image in a deploy.
    pub(super) image: String,
    /// The defaults of that image; absent if it is gone.
    pub(super) image_config: Option<ImageConfig>,
    /// Whether that name now means another image in its registry.
    pub(super) tag_has_moved: bool,
    /// The name under which its image is copied, if a registry has another image under its own.
    pub(super) copied_as: Option<String>,
    /// Those of its processes.
    pub(super) users: BTreeSet<User>,
    /// The names of the containers on its networks that are not of the project.
    pub(super) neighbours: BTreeSet<String>,
}

/// The regular files of a bind on the old host, with their content. A single file has the empty path.
pub(super) type Settings = BTreeMap<String, (Member, Vec<u8>)>;

fn variables<'a>(all: impl IntoIterator<Item = &'a String>) -> BTreeMap<&'a str, &'a str> {
    all.into_iter()
        .filter_map(|it| it.split_once('='))
        .collect()
}

fn is_short_id(name: &str) -> bool {
    name.len() == SHORT_ID_DIGITS && name.bytes().all(|it| it.is_ascii_hexdigit())
}

fn opened(port: u16, address: &str) -> String {
    format!(
        "its port {port} is published only at {address}, by a default of its host or network, and would be open to all: write that address in `ports`, and run this command with --deploy in the checkout"
    )
}

impl Original {
    fn config(&self) -> Config {
        self.details.config.clone().unwrap_or_default()
    }

    /// All but the content of uploads.
    pub(super) fn compare(&self, spec: &ServiceSpec, data: &[Data], to: &mut Findings<'_>) {
        let new = (spec.task_template.container_spec.clone()).unwrap_or_default();
        self.process(spec, &new, to);
        self.mounts(&new, data, to);
        self.names(spec, &new, to);
        self.ports(spec, to);
        let test = new.healthcheck.map(|it| it.test).unwrap_or_default();
        let old = self.config().healthcheck.unwrap_or_default().test;
        if test.is_empty() || test == old {
            self.health(to);
        }
        for (name, value) in variables(&new.env) {
            self.addresses(name, &format!("its variable {name}"), value, to);
        }
        let words = [new.command, new.args].concat().join(" ");
        self.addresses("command", "its command", &words, to);
    }

    /// Without a rehearsal, nothing shows that the deploy keeps the image and the private ports.
    pub(super) fn without_checkout(&self, to: &mut Findings<'_>) {
        self.health(to);
        if self.tag_has_moved {
            to.refuses("image", &format!(
                "a deploy would get a newer {}, which may not open the data, or upgrade it for good: write the digest that is shown for that image, and run this command with --deploy in the checkout",
                self.image
            ));
        }
        if let Some(copy) = &self.copied_as {
            to.refuses("image", &self.use_copy(copy));
        }
        for (port, address) in bound_by_default(&self.summary, &self.details) {
            to.refuses(&port.to_string(), &opened(port, address));
        }
    }

    fn use_copy(&self, copy: &str) -> String {
        format!(
            "a deploy would run the registry's {}, which is another image. Its own is copied as {copy}: write `image: {copy}`, and run this command with --deploy in the checkout",
            self.image
        )
    }

    fn health(&self, to: &mut Findings<'_>) {
        let (state, name) = (self.details.state.clone(), name_of(&self.summary));
        let state = state.unwrap_or_default();
        if state.restarting {
            to.warns(&format!("container {name} keeps restarting"));
        } else if state.running && state.health.is_some_and(|it| it.status == "unhealthy") {
            to.fails("health", &format!(
                "container {name} is unhealthy. A task gets no connections until its health check passes: correct that check, or write `healthcheck: {{disable: true}}`"
            ));
        }
    }

    fn process(&self, spec: &ServiceSpec, new: &ContainerSpec, to: &mut Findings<'_>) {
        let (old, cure) = (
            self.config(),
            "give this checkout the files and variables that the project was started with",
        );
        let image = spec.labels.get(compose::stack::IMAGE).unwrap_or(&new.image);
        let parsed = [&self.image, image].map(|it| Reference::parse(it).ok());
        if let Some(copy) = &self.copied_as {
            if image != copy {
                to.fails("image", &self.use_copy(copy));
            }
        // A digest keeps the old image, as the check itself may advise.
        } else if let [Some(was), Some(is)] = parsed.map(|it| it.map(Reference::with_default_tag))
            && !self.image.starts_with("sha256:")
            && (was.name != is.name || (is.digest.is_none() && was.tag != is.tag))
        {
            let text = format!("it runs the image {was}, and would get {is}: {cure}");
            to.fails("image", &text);
        }
        if self.tag_has_moved && !image.contains('@') {
            let text = format!(
                "it would get a newer {image}, which may not open the data, or upgrade it for good: write the digest that is shown for that image"
            );
            to.fails("image", &text);
        }
        let defaults = self.image_config.as_ref();
        let will = variables(defaults.iter().flat_map(|it| &it.env).chain(&new.env));
        for (name, value) in variables(old.env.iter().flatten()) {
            // Docker's client adds its proxies, and a spec escapes braces.
            let is_implied = name == "PATH" || name.to_lowercase().ends_with("_proxy");
            let how = match will.get(name) {
                Some(it) if *it != value && !value.contains("{{") => "have another value",
                None if defaults.is_some() && !is_implied => "be missing",
                _ => continue,
            };
            to.fails(name, &format!("its variable {name} would {how}: {cure}"));
        }
        let was = [old.entrypoint, old.cmd].map(|it| it.unwrap_or_default().0);
        let is = [&new.command[..], &new.args].concat();
        let loses = |was: &[String], is: &[String], default: &[String]| {
            is.is_empty() && !was.is_empty() && was != default
        };
        let loses_words = defaults.is_some_and(|it| {
            loses(&was[0], &new.command, &it.entrypoint) || loses(&was[1], &new.args, &it.cmd)
        });
        // The file's own arguments are among those that a deploy gives to Redis.
        let is_same = match compose::stack::protect::converts_dump(&new.args) {
            true => was[1].iter().all(|it| new.args.contains(it)),
            false => was.concat().ends_with(&is),
        };
        if loses_words || !is_same {
            to.fails("command", &format!("it would run another command: {cure}"));
        }
        let user = match new.user.is_empty() {
            true => defaults.map(|it| &it.user),
            false => Some(&new.user),
        };
        if user.is_some_and(|it| *it != old.user) {
            to.fails("user", &format!("it would run as another user: {cure}"));
        }
    }

    fn mounts(&self, new: &ContainerSpec, data: &[Data], to: &mut Findings<'_>) {
        let secrets = new.secrets.iter().flat_map(|it| &it.file);
        let secrets = secrets.map(|it| absolute("/run/secrets", &it.name));
        let configs = new.configs.iter().flat_map(|it| &it.file);
        let files = Vec::from_iter(secrets.chain(configs.map(|it| absolute("/", &it.name))));
        for old in self.summary.mounts.iter().filter(|it| it.kind != "tmpfs") {
            let target = clean(&old.destination);
            let mount = new.mounts.iter().find(|it| clean(&it.target) == target);
            let copies = Vec::from_iter(data.iter().filter_map(|it| {
                match &it.origin {
                    Origin::Volume(name) => (*name == old.name).then_some((&it.name, None)),
                    Origin::Path(path) => (old.kind == "bind" && is_within(&old.source, path))
                        .then(|| (&it.name, Some(relative(path, &old.source)))),
                }
            }));
            let is_mounted = |(volume, part): &(&String, Option<String>)| {
                let options = mount.and_then(|it| it.volume_options.as_ref());
                let subpath = clean(&format!("./{}", options.map_or("", |it| &it.subpath)));
                mount.is_some_and(|it| it.source == **volume)
                    && part.as_ref().is_none_or(|it| *it == subpath)
            };
            let is_uploaded = mount.is_none() && files.contains(&target);
            match copies.first() {
                _ if copies.iter().any(is_mounted) => {}
                // A setting in a directory of data may be mounted by itself.
                Some((_, Some(part))) if is_uploaded && part != "." => {}
                Some((volume, _)) => to.fails(&target, &format!(
                    "its data at {target} goes into volume {volume}, which it would not have there: write that mount as in the project's own files"
                )),
                None if mount.is_some() || is_uploaded || is_anonymous(&old.name) => {}
                None => to.fails(&target, &format!(
                    "it would lack its mount at {target}: add that to the checkout"
                )),
            }
        }
    }

    fn names(&self, spec: &ServiceSpec, new: &ContainerSpec, to: &mut Findings<'_>) {
        let was = self.config().hostname;
        // The deploy keeps a default name, and a host's own is not the file's.
        let is_default = is_short_id(&was) || self.summary.host_config.network_mode == "host";
        if new.hostname != was && !(new.hostname.is_empty() && is_default) {
            let text = format!("its host name would change: write `hostname: {was}`");
            to.fails("hostname", &text);
        }
        let attachments = spec.task_template.networks.iter();
        let known = Vec::from_iter(attachments.flat_map(|it| &it.aliases));
        let networks = self.details.network_settings.iter();
        let aliases = networks.flat_map(|it| it.networks.values());
        for alias in aliases.flat_map(|it| it.aliases.iter().flatten()) {
            let own = [service_of(&self.summary), name_of(&self.summary), &was];
            if !known.contains(&alias) && !own.contains(&alias.as_str()) && !is_short_id(alias) {
                let text = format!("the name {alias} would not lead to it: add that to `aliases`");
                to.fails(alias, &text);
            }
        }
        for (name, value) in variables(&new.env) {
            let mut words = value.split(|it: char| !it.is_alphanumeric() && !"-_.".contains(it));
            if let Some(other) = words.find(|it| self.neighbours.contains(*it)) {
                to.fails(name, &format!(
                    "its variable {name} names {other}, a container that is not of the project and stays behind: write an address that the new hosts reach"
                ));
            }
        }
    }

    fn ports(&self, spec: &ServiceSpec, to: &mut Findings<'_>) {
        let will = Vec::from_iter(spec.endpoint_spec.iter().flat_map(|it| &it.ports));
        let has_route = compose::routes::of(&spec.labels).next().is_some();
        let is_local = |address: &str| address.parse().is_ok_and(|it: IpAddr| it.is_loopback());
        let asked = self.details.host_config.iter();
        let asked = asked.flat_map(|it| &it.port_bindings).flatten();
        let asked = asked.flat_map(|it| it.1.iter().flatten());
        let fixed = Vec::from_iter(asked.filter_map(|it| it.host_port.parse::<u16>().ok()));
        for old in (self.summary.ports.iter()).filter(|it| fixed.contains(&it.public_port)) {
            let (port, kind) = (old.public_port, &old.kind);
            let new = will.iter().find(|it| {
                it.published_port == u32::from(port)
                    && (it.protocol == *kind || (it.protocol.is_empty() && kind == "tcp"))
            });
            match new.map(|it| it.host_ip.as_str()) {
                None if has_route && (matches!(port, 80 | 443) || is_local(&old.ip)) => {}
                None => to.fails(&port.to_string(), &format!(
                    "its port {port}/{kind} would not be published: add that to `ports`"
                )),
                Some("") if is_local(&old.ip) => to.fails(&port.to_string(), &format!(
                    "its port {port} is published only at {}, and would be open to all: write that address in `ports`",
                    old.ip
                )),
                Some(address) if is_local(address) && !has_route => to.warns(&format!(
                    "its port {port} stays at {address}, where no proxy of the old host reaches it: to serve visitors, pass --https"
                )),
                Some(_) => {}
            }
        }
        for (port, address) in bound_by_default(&self.summary, &self.details) {
            let open = will.iter().filter(|it| it.host_ip.is_empty());
            let mut open = open.filter(|it| it.target_port == u32::from(port));
            // A fixed port on loopback was refused above.
            let is_fixed = |port| u16::try_from(port).is_ok_and(|it| fixed.contains(&it));
            if open.any(|it| !(is_local(address) && is_fixed(it.published_port))) {
                to.fails(&port.to_string(), &opened(port, address));
            }
        }
    }

    /// Its address and its gateway on each network.
    pub(super) fn own_addresses(&self) -> Vec<IpAddr> {
        let networks = self.details.network_settings.iter();
        let all = networks.flat_map(|it| it.networks.values());
        let all = all.flat_map(|it| [&it.ip_address, &it.gateway]);
        all.filter_map(|it| it.parse().ok()).collect()
    }

    /// Looks in the text of `place` for the addresses of the old networks.
    fn addresses(&self, what: &str, place: &str, text: &str, to: &mut Findings<'_>) {
        let endpoints = self.details.network_settings.iter();
        let endpoints = endpoints.flat_map(|it| it.networks.values());
        let subnets = endpoints.map(|it| format!("{}/{}", it.ip_address, it.ip_prefix_len));
        let subnets = Vec::from_iter(subnets.filter_map(|it| it.parse::<IpNet>().ok()));
        let words = text.split(|it: char| !it.is_ascii_digit() && !"./%".contains(it));
        for word in words.map(|it| it.trim_matches(['/', '.'])) {
            let is_covered = |own: &IpNet| match word.strip_suffix('%') {
                Some(start) => start.ends_with('.') && own.addr().to_string().starts_with(start),
                None => (word.parse::<IpNet>())
                    .is_ok_and(|it| it.prefix_len() > 0 && it.contains(&own.addr())),
            };
            let address = word.parse::<IpAddr>().ok();
            if address.is_some_and(|it| subnets.iter().any(|own| own.contains(&it))) {
                to.fails(what, &format!(
                    "{place} names {word}, an address on a network of the old host: write a service's name, or an address that the new hosts reach"
                ));
            } else if subnets.iter().any(is_covered) {
                to.warns(&format!(
                    "{place} names {word}, which has the project's present addresses: allow the swarm's too"
                ));
            }
        }
    }

    /// Compares the upload at `target` with the files that the container has there.
    pub(super) fn upload(
        &self,
        target: &str,
        (old, new): (&Settings, &[RecordedFile]),
        to: &mut Findings<'_>,
    ) {
        let config = self.config();
        let user = config.user.split(':').next().unwrap_or_default();
        let (mut lacking, mut changed, mut closed) = (Vec::new(), Vec::new(), Vec::new());
        for (path, (member, content)) in old {
            let shown = clean(&format!("{target}/{path}"));
            let Some(file) = new.iter().find(|it| it.path == *path) else {
                lacking.push(shown);
                continue;
            };
            // An upload belongs to the container's user.
            let uploaded = Member {
                mode: file.mode,
                ..Member::default()
            };
            let loses = |it: &User| it.can_read(member) && !it.can_read(&uploaded);
            if matches!(user, "" | "0" | "root")
                && file.mode & READ == 0
                && self.users.iter().any(loses)
            {
                closed.push(shown.clone());
            }
            let start = BASE64_STANDARD.decode(&file.digest).unwrap_or_default();
            match digest(&SHA256, content).as_ref().starts_with(&start) {
                true => self.addresses(target, &shown, &String::from_utf8_lossy(content), to),
                false => changed.push(shown),
            }
        }
        let listed =
            |paths: &[String]| (!paths.is_empty()).then(|| notation::text::listed(paths, 1));
        if let Some(files) = listed(&lacking) {
            let text = format!("it would lack {files}: fetch that into the checkout");
            to.fails(target, &text);
        }
        if let Some(files) = listed(&closed) {
            to.fails(target, &format!(
                "it starts as root, so {files} would belong to root, and its other users could no longer read that: run 'chmod o+r' on it in the checkout"
            ));
        }
        if let Some(files) = listed(&changed) {
            to.fails(
                target,
                &format!("the checkout has other content for {files}: fetch the old host's"),
            );
        }
    }
}
