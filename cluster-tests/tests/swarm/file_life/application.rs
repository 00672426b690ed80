//! The model of the application, and what its services must find when it runs.

/// Names and values are made of these numbers, so that none occurs twice.
pub(super) type Id = u32;

#[derive(Clone, Default)]
pub(super) struct Application {
    pub(super) services: Vec<Service>,
    last_id: Id,
}

#[derive(Clone, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) mounts: Vec<Mount>,
    pub(super) uploads: Vec<Upload>,
    pub(super) variables: Vec<Variable>,
    pub(super) ports: Vec<Port>,
}

/// A mount with data.
#[derive(Clone)]
pub(super) struct Mount {
    pub(super) source: Source,
    /// The source before the last change, to which a commit may return.
    pub(super) former: Option<Source>,
    /// It has taken the place of an anonymous volume inside it, which stays mounted and keeps the rows.
    pub(super) covers_anonymous: bool,
    pub(super) target: String,
    pub(super) in_override: bool,
    pub(super) tables: Vec<Table>,
    /// Only a directory of the project has some.
    pub(super) settings: Vec<Setting>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Source {
    /// The volume's key in the file, and the earlier key whose volume it names with `name`.
    Named(String, Option<String>),
    Directory(String),
    Anonymous,
}

/// A directory into which a service writes its rows, each as a file.
#[derive(Clone)]
pub(super) struct Table {
    pub(super) id: Id,
    /// The path below the mount's target. It is empty or begins with a slash.
    pub(super) path: String,
    pub(super) rows: Vec<Id>,
}

/// A bind that has only settings.
#[derive(Clone)]
pub(super) struct Upload {
    pub(super) id: Id,
    pub(super) form: Form,
    pub(super) is_writable: bool,
    /// The first one of a directory is always tracked.
    pub(super) settings: Vec<Setting>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Form {
    File,
    Directory,
    Submodule,
}

#[derive(Clone)]
pub(super) struct Setting {
    pub(super) id: Id,
    pub(super) value: Id,
    pub(super) git: Git,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Git {
    Tracked,
    Ignored,
    Untracked,
}

#[derive(Clone)]
pub(super) struct Variable {
    pub(super) id: Id,
    pub(super) value: Id,
    pub(super) given: Given,
}

#[derive(Clone)]
pub(super) struct Port {
    pub(super) id: Id,
    /// Where its address 127.0.0.1 is. A port without one is public.
    pub(super) private: Option<Given>,
}

/// Where a value is written.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Given {
    File,
    Override,
    /// In the ignored `.env`. The file has a default.
    DotEnv,
    /// In an ignored, optional `env_file`.
    EnvFile,
}

/// What a checkout must have to bring a fact.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    /// Only the files at the top of the repository.
    Top,
    Override,
    Directory,
    /// A directory, and Git to tell its settings from data.
    DataDirectory,
    Submodule,
    /// The files that Git does not have.
    Secrets,
    /// An untracked file among data, which no deploy takes for a setting unasked.
    Nowhere,
}

/// Something that a service must find: the content of a file, the value of a variable, or who reaches a port.
#[derive(Clone)]
pub(super) struct Fact {
    /// That of its table, setting, variable or port, which stays through all commits.
    pub(super) id: Id,
    pub(super) service: String,
    pub(super) key: String,
    pub(super) value: String,
    pub(super) origin: Origin,
}

impl Setting {
    pub(super) fn file(&self) -> String {
        format!("s{}.conf", self.id)
    }
}

impl Upload {
    pub(super) fn source(&self) -> String {
        match self.form {
            Form::File => self.settings[0].file(),
            Form::Directory | Form::Submodule => format!("conf{}", self.id),
        }
    }

    /// The path of one of its settings, in the project and below `/opt`.
    pub(super) fn path(&self, setting: &Setting) -> String {
        match self.form {
            Form::File => self.source(),
            Form::Directory | Form::Submodule => format!("{}/{}", self.source(), setting.file()),
        }
    }
}

impl Port {
    pub(super) fn number(&self) -> u16 {
        8000 + self.id as u16
    }
}

impl Given {
    fn origin(self) -> Origin {
        match self {
            Given::File => Origin::Top,
            Given::Override => Origin::Override,
            Given::DotEnv | Given::EnvFile => Origin::Secrets,
        }
    }
}

impl Service {
    /// The directories of its tables.
    pub(super) fn tables(&self) -> Vec<String> {
        let of = |it: &Mount| {
            let paths = it.tables.iter().map(|table| &table.path);
            Vec::from_iter(paths.map(|path| format!("{}{path}", it.target)))
        };
        self.mounts.iter().flat_map(of).collect()
    }

    fn facts(&self) -> Vec<Fact> {
        let mut facts = Vec::new();
        let mut add = |id, key, value: &dyn ToString, origin| {
            facts.push(Fact {
                id,
                service: self.name.clone(),
                key,
                value: value.to_string(),
                origin,
            });
        };
        for mount in &self.mounts {
            let origin = match mount.in_override {
                true => Origin::Override,
                false => Origin::Top,
            };
            for table in &mount.tables {
                for row in &table.rows {
                    let path = format!("{}{}/row{row}", mount.target, table.path);
                    add(table.id, path, row, origin);
                }
            }
            for setting in &mount.settings {
                let origin = match setting.git {
                    Git::Tracked => Origin::DataDirectory,
                    Git::Ignored | Git::Untracked => Origin::Nowhere,
                };
                let path = format!("{}/{}", mount.target, setting.file());
                add(setting.id, path, &setting.value, origin);
            }
        }
        for upload in &self.uploads {
            for setting in &upload.settings {
                let origin = match (setting.git, upload.form) {
                    (Git::Ignored | Git::Untracked, _) => Origin::Secrets,
                    (Git::Tracked, Form::File) => Origin::Top,
                    (Git::Tracked, Form::Directory) => Origin::Directory,
                    (Git::Tracked, Form::Submodule) => Origin::Submodule,
                };
                let path = format!("/opt/{}", upload.path(setting));
                add(setting.id, path, &setting.value, origin);
            }
        }
        for it in &self.variables {
            add(it.id, format!("VAR{}", it.id), &it.value, it.given.origin());
        }
        for port in &self.ports {
            let (value, origin) = match port.private {
                Some(given) => ("private", given.origin()),
                None => ("public", Origin::Top),
            };
            add(port.id, format!("port {}", port.number()), &value, origin);
        }
        facts
    }
}

impl Application {
    pub(super) fn new_id(&mut self) -> Id {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn facts(&self) -> Vec<Fact> {
        self.services.iter().flat_map(Service::facts).collect()
    }

    pub(super) fn mounts(&mut self) -> impl Iterator<Item = &mut Mount> {
        self.services.iter_mut().flat_map(|it| &mut it.mounts)
    }

    pub(super) fn uploads(&mut self) -> impl Iterator<Item = &mut Upload> {
        self.services.iter_mut().flat_map(|it| &mut it.uploads)
    }

    pub(super) fn variables(&mut self) -> impl Iterator<Item = &mut Variable> {
        self.services.iter_mut().flat_map(|it| &mut it.variables)
    }

    pub(super) fn ports(&mut self) -> impl Iterator<Item = &mut Port> {
        self.services.iter_mut().flat_map(|it| &mut it.ports)
    }

    pub(super) fn has(&self, origin: Origin) -> bool {
        self.facts().iter().any(|it| it.origin == origin)
    }

    /// Gives up the rows of this table, or this setting unless the project needs its file.
    pub(super) fn forget(&mut self, id: Id) {
        for mount in self.mounts() {
            for table in mount.tables.iter_mut().filter(|it| it.id == id) {
                table.rows.clear();
            }
            let is_needed = |it: &Setting| it.id != id || it.git == Git::Tracked;
            mount.settings.retain(is_needed);
        }
    }
}
