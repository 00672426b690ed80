//! Ordinary commits, and what each would cost on one host under Compose.

use cluster_tests::random::Random;

use super::application::{
    Application, Form, Git, Given, Id, Mount, Port, Service, Setting, Source, Table, Upload,
    Variable,
};

/// From where a change can be deployed at all: a deploy cannot miss what neither it nor the swarm has ever seen.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd, Eq, Ord)]
pub(super) enum Needs {
    #[default]
    AnyCheckout,
    Git,
    Laptop,
}

/// What the commits of one step mean for its deploy.
#[derive(Clone, Default)]
pub(super) struct Change {
    pub(super) subjects: Vec<String>,
    /// The tables whose rows the new file does not mount.
    pub(super) endangered: Vec<Id>,
    pub(super) needs: Needs,
    /// Whether it changes services or their data, and not only settings.
    pub(super) is_structural: bool,
    pub(super) adds_mount: bool,
    /// Whether it removes the last file of a directory, which a checkout then lacks.
    pub(super) empties_directory: bool,
    /// A service that has left the file.
    pub(super) left: Option<Service>,
    /// An ignored file that is new in an uploaded directory. The deploy must ask about it.
    pub(super) new_secret: Option<Id>,
}

/// Makes commits. Each returns its subject, or `None` if the application has nothing to which it applies.
pub(super) struct Author<'a> {
    application: Application,
    change: Change,
    random: &'a mut Random,
}

type Commit = fn(&mut Author<'_>) -> Option<String>;

/// A deploy gets at most one of these: a removal and an addition together would be a loss.
const STRUCTURAL: &[Commit] = &[
    |it| it.rename_service(),
    |it| it.rename_service(),
    |it| it.rename_source(),
    |it| it.rename_key(),
    |it| it.move_target(),
    |it| it.change_kind(),
    |it| it.change_kind(),
    |it| it.change_back(),
    |it| it.change_back(),
    |it| it.mount_parent(),
    |it| it.split_mount(),
    |it| it.split_service(),
    |it| it.add_mount(),
    |it| it.remove_mount(),
    |it| it.add_service(),
    |it| it.remove_service(),
    |it| it.add_upload(),
    |it| it.remove_upload(),
    |it| it.make_submodule(),
    |it| it.remove_override(),
];

const OF_SETTINGS: &[Commit] = &[
    |it| it.add_setting(),
    |it| it.add_setting_to_data(),
    |it| it.change_setting(),
    |it| it.remove_setting(),
    |it| it.untrack_setting(),
    |it| it.add_variable(),
    |it| it.change_variable(),
    |it| it.remove_variable(),
    |it| it.add_port(),
    |it| it.change_port(),
    |it| it.remove_port(),
];

const PLACES_OF_VARIABLES: [Given; 4] =
    [Given::File, Given::Override, Given::DotEnv, Given::EnvFile];
const PLACES_OF_ADDRESSES: [Option<Given>; 4] = [
    None,
    Some(Given::File),
    Some(Given::Override),
    Some(Given::DotEnv),
];
/// Each service costs time in each step.
const MOST_SERVICES: usize = 3;

pub(super) fn chance(random: &mut Random, percent: u64) -> bool {
    random.below(100) < percent
}

fn any<T>(random: &mut Random, all: impl Iterator<Item = T>) -> Option<T> {
    let mut all = Vec::from_iter(all);
    let count = all.len() as u64;
    (count > 0).then(|| all.swap_remove(random.below(count) as usize))
}

fn take_any<'a, T: 'a>(
    random: &mut Random,
    lists: impl Iterator<Item = &'a mut Vec<T>>,
) -> Option<T> {
    let list = any(random, lists.filter(|it| !it.is_empty()))?;
    Some(list.remove(random.below(list.len() as u64) as usize))
}

impl Change {
    pub(super) fn need(&mut self, needs: Needs) {
        self.needs = self.needs.max(needs);
    }

    fn need_for(&mut self, given: Given) {
        if given != Given::File {
            self.need(Needs::Laptop);
        }
    }

    fn endanger(&mut self, mount: &Mount) {
        self.endangered.extend(mount.tables.iter().map(|it| it.id));
    }

    /// An anonymous volume belongs to one target of one service.
    fn endanger_if_anonymous(&mut self, mount: &Mount) {
        if mount.source == Source::Anonymous || mount.covers_anonymous {
            self.endanger(mount);
        }
    }

    fn replace_source(&mut self, mount: &mut Mount, source: Source) -> String {
        self.endanger(mount);
        if !matches!(source, Source::Directory(_)) {
            mount.settings.clear();
        }
        if !mount.settings.is_empty() {
            self.need(Needs::Git);
        }
        let subject = format!("at {}, {:?} becomes {source:?}", mount.target, mount.source);
        mount.former = Some(std::mem::replace(&mut mount.source, source));
        subject
    }
}

impl<'a> Author<'a> {
    pub(super) fn new(application: &Application, random: &'a mut Random) -> Author<'a> {
        Author {
            application: application.clone(),
            change: Change::default(),
            random,
        }
    }

    /// The application's first version.
    pub(super) fn begin(mut self) -> Application {
        for _ in 0..2 {
            self.add_service();
            self.add_upload();
            self.add_variable();
        }
        self.add_mount();
        self.add_port();
        self.add_setting_to_data();
        self.application
    }

    /// The commits between two deploys, which may be none.
    pub(super) fn go_on(mut self) -> (Application, Change) {
        if chance(self.random, 50) {
            self.track_again();
        }
        if chance(self.random, 60) {
            self.commit(STRUCTURAL);
            self.change.is_structural = true;
        }
        if chance(self.random, 50) {
            self.commit(OF_SETTINGS);
        }
        (self.application, self.change)
    }

    fn commit(&mut self, kinds: &[Commit]) {
        let before = (self.application.clone(), self.change.clone());
        loop {
            if let Some(subject) = self.random.pick(kinds)(self) {
                return self.change.subjects.push(subject);
            }
            (self.application, self.change) = before.clone();
        }
    }

    fn service(&mut self) -> Option<&mut Service> {
        any(self.random, self.application.services.iter_mut())
    }

    fn new_source(&mut self) -> Source {
        let id = self.application.new_id();
        match self.random.below(3) {
            0 => Source::Named(format!("vol{id}"), None),
            1 => Source::Directory(format!("dir{id}")),
            _ => Source::Anonymous,
        }
    }

    fn new_setting(&mut self, git: Git) -> Setting {
        if git != Git::Tracked {
            self.change.need(Needs::Laptop);
        }
        let id = self.application.new_id();
        Setting { id, value: id, git }
    }

    fn new_mount(&mut self) -> Mount {
        self.change.adds_mount = true;
        let source = self.new_source();
        let tables = ["/a", "/b"].map(|path| Table {
            id: self.application.new_id(),
            path: path.into(),
            rows: Vec::new(),
        });
        let in_override = matches!(source, Source::Named(..)) && chance(self.random, 30);
        if in_override {
            self.change.need(Needs::Laptop);
        }
        Mount {
            source,
            former: None,
            covers_anonymous: false,
            target: format!("/srv/t{}/data", self.application.new_id()),
            in_override,
            tables: tables.into(),
            settings: Vec::new(),
        }
    }

    fn new_service(&mut self, mount: Mount) -> Option<String> {
        let name = format!("app{}", self.application.new_id());
        self.application.services.push(Service {
            name: name.clone(),
            mounts: vec![mount],
            ..Service::default()
        });
        (self.application.services.len() <= MOST_SERVICES).then_some(name)
    }

    fn add_service(&mut self) -> Option<String> {
        let mount = self.new_mount();
        Some(format!("add {}", self.new_service(mount)?))
    }

    fn remove_service(&mut self) -> Option<String> {
        let services = &mut self.application.services;
        let service = take_any(self.random, [services].into_iter())?;
        let subject = format!("remove {}", service.name);
        self.service()?;
        Some(subject)
    }

    fn rename_service(&mut self) -> Option<String> {
        let name = format!("app{}", self.application.new_id());
        let service = any(self.random, self.application.services.iter_mut())?;
        for mount in &service.mounts {
            self.change.endanger_if_anonymous(mount);
        }
        self.change.left = Some(service.clone());
        let subject = format!("rename {} to {name}", service.name);
        service.name = name;
        Some(subject)
    }

    fn split_service(&mut self) -> Option<String> {
        let services = self.application.services.iter_mut();
        let mount = take_any(self.random, services.map(|it| &mut it.mounts))?;
        self.change.endanger_if_anonymous(&mount);
        let subject = format!("{:?} at {}", mount.source, mount.target);
        Some(format!("move {subject} to {}", self.new_service(mount)?))
    }

    fn add_mount(&mut self) -> Option<String> {
        let mount = self.new_mount();
        let subject = format!("mount {:?} at {}", mount.source, mount.target);
        self.service()?.mounts.push(mount);
        Some(subject)
    }

    fn remove_mount(&mut self) -> Option<String> {
        let services = self.application.services.iter_mut();
        let mount = take_any(self.random, services.map(|it| &mut it.mounts))?;
        Some(format!("unmount {:?} at {}", mount.source, mount.target))
    }

    fn rename_source(&mut self) -> Option<String> {
        let id = self.application.new_id();
        let mount = any(self.random, self.application.mounts())?;
        let source = match mount.source {
            Source::Named(..) => Source::Named(format!("vol{id}"), None),
            Source::Directory(_) => Source::Directory(format!("dir{id}")),
            Source::Anonymous => return None,
        };
        Some(self.change.replace_source(mount, source))
    }

    fn rename_key(&mut self) -> Option<String> {
        let new = format!("vol{}", self.application.new_id());
        let mount = any(self.random, self.application.mounts())?;
        let Source::Named(key, name) = &mut mount.source else {
            return None;
        };
        let subject = format!("rename the key {key} to {new}, and keep the volume's name");
        name.get_or_insert(std::mem::replace(key, new));
        Some(subject)
    }

    fn change_kind(&mut self) -> Option<String> {
        let source = self.new_source();
        let mount = any(self.random, self.application.mounts())?;
        let differs = std::mem::discriminant(&source) != std::mem::discriminant(&mount.source);
        differs.then(|| self.change.replace_source(mount, source))
    }

    /// The earlier volume still exists, but lacks the rows that were written since.
    fn change_back(&mut self) -> Option<String> {
        let changed = self.application.mounts().filter(|it| it.former.is_some());
        let mount = any(self.random, changed)?;
        let source = mount.former.take()?;
        Some(self.change.replace_source(mount, source) + " again")
    }

    fn move_target(&mut self) -> Option<String> {
        let target = format!("/srv/t{}/data", self.application.new_id());
        let mount = any(self.random, self.application.mounts())?;
        self.change.endanger_if_anonymous(mount);
        let subject = format!("move {:?} from {} to {target}", mount.source, mount.target);
        mount.target = target;
        Some(subject)
    }

    /// As when an image's next version keeps its data one level higher.
    fn mount_parent(&mut self) -> Option<String> {
        let source = Source::Named(format!("vol{}", self.application.new_id()), None);
        let mount = any(self.random, self.application.mounts())?;
        let parent = mount.target.strip_suffix("/data")?.to_owned();
        mount.covers_anonymous = mount.source == Source::Anonymous;
        let subject = self.change.replace_source(mount, source);
        for table in &mut mount.tables {
            table.path.insert_str(0, "/data");
        }
        (mount.target, mount.former) = (parent, None);
        Some(subject + " at its parent")
    }

    /// A directory is mounted as its two halves, which stay where they are. A volume gets another one inside it.
    fn split_mount(&mut self) -> Option<String> {
        let volume = Source::Named(format!("vol{}", self.application.new_id()), None);
        let service = any(self.random, self.application.services.iter_mut())?;
        let whole = service.mounts.iter_mut().filter(|it| it.tables.len() == 2);
        let first = any(self.random, whole)?;
        let subject = format!("split {:?} at {}", first.source, first.target);
        first.former = None;
        first.settings.clear();
        let mut second = first.clone();
        second.tables = first.tables.split_off(1);
        let narrow = |mount: &mut Mount| {
            let path = std::mem::take(&mut mount.tables[0].path);
            mount.target += &path;
            if let Source::Directory(directory) = &mut mount.source {
                *directory += &path;
            }
        };
        narrow(&mut second);
        if matches!(first.source, Source::Directory(_)) {
            narrow(first);
        } else {
            second.source = volume;
            self.change.endanger(&second);
        }
        service.mounts.push(second);
        Some(subject)
    }

    fn add_upload(&mut self) -> Option<String> {
        let forms = [Form::File, Form::Directory, Form::Submodule];
        let form = *self.random.pick(&forms);
        let git = match form {
            Form::File => *self.random.pick(&[Git::Tracked, Git::Ignored]),
            Form::Directory | Form::Submodule => Git::Tracked,
        };
        if form == Form::Submodule {
            self.change.need(Needs::Laptop);
        }
        let upload = Upload {
            id: self.application.new_id(),
            form,
            is_writable: form != Form::Directory && chance(self.random, 40),
            settings: vec![self.new_setting(git)],
        };
        let subject = format!("bind the {git:?} {form:?} {}", upload.source());
        self.service()?.uploads.push(upload);
        Some(subject)
    }

    fn remove_upload(&mut self) -> Option<String> {
        let services = self.application.services.iter_mut();
        let upload = take_any(self.random, services.map(|it| &mut it.uploads))?;
        Some(format!("remove {}", upload.source()))
    }

    fn make_submodule(&mut self) -> Option<String> {
        let upload = any(self.random, self.application.uploads())?;
        let is_tracked = upload.settings.iter().all(|it| it.git == Git::Tracked);
        let was = std::mem::replace(&mut upload.form, Form::Submodule);
        (is_tracked && was == Form::Directory)
            .then(|| format!("make {} a submodule", upload.source()))
    }

    /// Its content goes into the first file.
    fn remove_override(&mut self) -> Option<String> {
        let mut found = false;
        for mount in self.application.mounts() {
            found |= std::mem::take(&mut mount.in_override);
        }
        let mut fold = |given: &mut Given| {
            if *given == Given::Override {
                (*given, found) = (Given::File, true);
            }
        };
        let variables = self.application.variables();
        variables.for_each(|it| fold(&mut it.given));
        let ports = self.application.ports();
        ports.filter_map(|it| it.private.as_mut()).for_each(fold);
        found.then(|| "merge the override file into the first".into())
    }

    fn add_setting(&mut self) -> Option<String> {
        let all = [Git::Tracked, Git::Ignored, Git::Untracked];
        let git = *self.random.pick(&all);
        let setting = self.new_setting(git);
        let upload = any(self.random, self.application.uploads())?;
        if upload.form == Form::File || (upload.form == Form::Submodule && git != Git::Tracked) {
            return None;
        }
        if git == Git::Ignored {
            self.change.new_secret = Some(setting.id);
        }
        let subject = format!("add the {git:?} {}", upload.path(&setting));
        upload.settings.push(setting);
        Some(subject)
    }

    fn add_setting_to_data(&mut self) -> Option<String> {
        let setting = self.new_setting(Git::Tracked);
        let is_bind = |it: &&mut Mount| matches!(it.source, Source::Directory(_));
        let mount = any(self.random, self.application.mounts().filter(is_bind))?;
        self.change.need(Needs::Git);
        let subject = format!("add {} to {:?}", setting.file(), mount.source);
        mount.settings.push(setting);
        (!mount.in_override).then_some(subject)
    }

    fn change_setting(&mut self) -> Option<String> {
        let value = self.application.new_id();
        let service = self.service_index();
        let service = &mut self.application.services[service];
        let uploaded = service.uploads.iter_mut().flat_map(|it| &mut it.settings);
        let among_data = service.mounts.iter_mut().flat_map(|it| &mut it.settings);
        let among_data = among_data.filter(|it| it.git == Git::Tracked);
        let setting = any(self.random, uploaded.chain(among_data))?;
        setting.value = value;
        Some(format!("change {}", setting.file()))
    }

    fn service_index(&mut self) -> usize {
        self.random.below(self.application.services.len() as u64) as usize
    }

    /// Only a tracked one: no deploy can tell whether another was removed on purpose.
    fn remove_setting(&mut self) -> Option<String> {
        let service = self.service_index();
        let service = &mut self.application.services[service];
        let uploaded = service.uploads.iter_mut().map(|it| &mut it.settings);
        let among_data = service.mounts.iter_mut().map(|it| &mut it.settings);
        let lists = uploaded.filter(|it| it.len() > 1).chain(among_data);
        let list = any(self.random, lists)?;
        let setting = list.pop()?;
        self.change.empties_directory |= list.is_empty();
        self.change.need(Needs::Git);
        (setting.git == Git::Tracked).then(|| format!("remove {}", setting.file()))
    }

    /// The file stays on the laptop, as when it turns out to have a password.
    fn untrack_setting(&mut self) -> Option<String> {
        let service = self.service_index();
        let service = &mut self.application.services[service];
        let uploaded = service.uploads.iter_mut().filter_map(|it| match it.form {
            Form::File => it.settings.first_mut(),
            Form::Directory => it.settings.get_mut(1),
            Form::Submodule => None,
        });
        let among_data = service.mounts.iter_mut().flat_map(|it| &mut it.settings);
        let setting = any(self.random, uploaded.chain(among_data))?;
        let was = std::mem::replace(&mut setting.git, Git::Ignored);
        self.change.need(Needs::Laptop);
        // After a structural commit, the file could be new to the swarm under this path.
        (was == Git::Tracked && !self.change.is_structural)
            .then(|| format!("untrack {}", setting.file()))
    }

    fn track_again(&mut self) {
        for setting in self.application.mounts().flat_map(|it| &mut it.settings) {
            if std::mem::replace(&mut setting.git, Git::Tracked) != Git::Tracked {
                let subject = format!("track {} again", setting.file());
                self.change.subjects.push(subject);
            }
        }
    }

    fn add_variable(&mut self) -> Option<String> {
        let (id, given) = (
            self.application.new_id(),
            *self.random.pick(&PLACES_OF_VARIABLES),
        );
        self.change.need_for(given);
        let value = id;
        let variable = Variable { id, value, given };
        self.service()?.variables.push(variable);
        Some(format!("add VAR{id} {given:?}"))
    }

    fn change_variable(&mut self) -> Option<String> {
        let value = self.application.new_id();
        let given = *self.random.pick(&PLACES_OF_VARIABLES);
        let variable = any(self.random, self.application.variables())?;
        self.change.need_for(given);
        let subject = format!("VAR{} goes {:?} to {given:?}", variable.id, variable.given);
        (variable.value, variable.given) = (value, given);
        Some(subject)
    }

    fn remove_variable(&mut self) -> Option<String> {
        let services = self.application.services.iter_mut();
        let variable = take_any(self.random, services.map(|it| &mut it.variables))?;
        Some(format!("remove VAR{} {:?}", variable.id, variable.given))
    }

    fn new_address(&mut self) -> Option<Given> {
        let private = *self.random.pick(&PLACES_OF_ADDRESSES);
        self.change.need_for(private.unwrap_or(Given::File));
        private
    }

    fn add_port(&mut self) -> Option<String> {
        let port = Port {
            id: self.application.new_id(),
            private: self.new_address(),
        };
        let subject = format!("add port {}, private: {:?}", port.number(), port.private);
        self.service()?.ports.push(port);
        Some(subject)
    }

    fn change_port(&mut self) -> Option<String> {
        let private = self.new_address();
        let port = any(self.random, self.application.ports())?;
        let was = std::mem::replace(&mut port.private, private);
        let number = port.number();
        (was != private).then(|| format!("port {number}, private: {was:?} to {private:?}"))
    }

    fn remove_port(&mut self) -> Option<String> {
        let services = self.application.services.iter_mut();
        let port = take_any(self.random, services.map(|it| &mut it.ports))?;
        Some(format!("remove port {}", port.number()))
    }
}
