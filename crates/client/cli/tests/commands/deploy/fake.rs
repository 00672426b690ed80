//! The objects of a fake daemon. It has every image, and an image's name decides how its containers behave.

use serde_json::{Value, json};

use crate::daemon::{self, MockResponse, Request, error};

struct Object {
    /// The first segment of its path, such as `networks`.
    kind: String,
    id: String,
    name: String,
    version: u64,
    is_started: bool,
    /// The body of the request that created or last updated it.
    spec: Value,
    previous_spec: Value,
}

#[derive(Default)]
pub(super) struct Fake {
    objects: Vec<Object>,
    created: usize,
    failure: Option<(&'static str, u16)>,
    /// The history of every stack. Without one, the daemon has no `/stacks`.
    pub(super) history: Option<Value>,
    /// Replaces the history at the next write to `/stacks`.
    pub(super) next_history: Option<Value>,
    /// The part `Swarm` of its `/info`.
    pub(super) swarm: Option<Value>,
    /// The writes that were carried out, as `VERB NAME`.
    pub(super) changes: Vec<String>,
}

impl Fake {
    /// Adds an object without labels, as if a user had created it.
    pub(super) fn add(&mut self, kind: &str, name: &str) {
        self.create(kind, name, json!({"Name": name}));
    }

    /// Fails the next request that starts with `what`: either `GET PATH`, or a write as in [`Self::changes`], with the
    /// prefix `try ` for a dry run.
    pub(super) fn fail(&mut self, what: &'static str, status: u16) {
        self.failure = Some((what, status));
    }

    pub(super) fn names(&self, kind: &str) -> Vec<String> {
        let of_kind = self.objects.iter().filter(|it| it.kind == kind);
        let mut names = Vec::from_iter(of_kind.map(|it| it.name.clone()));
        names.sort();
        names
    }

    /// Returns the value at a JSON pointer in an object's spec.
    pub(super) fn field(&self, name: &str, pointer: &str) -> Value {
        let object = self.objects.iter().find(|it| it.name == name).unwrap();
        object.spec.pointer(pointer).cloned().unwrap_or_default()
    }

    pub(super) fn create(&mut self, kind: &str, name: &str, spec: Value) -> String {
        self.created += 1;
        let id = format!("{:012}", self.created);
        self.objects.push(Object {
            kind: kind.to_owned(),
            id: id.clone(),
            name: name.to_owned(),
            version: 7,
            is_started: false,
            spec,
            previous_spec: Value::Null,
        });
        id
    }

    pub(super) fn answer(&mut self, request: &Request) -> MockResponse {
        match self.route(request) {
            Ok(body) => daemon::json(&body.to_string()),
            Err((status, message)) => error(status, message),
        }
    }

    fn route(&mut self, request: &Request) -> Result<Value, (u16, &'static str)> {
        let (path, query) = request
            .path
            .split_once('?')
            .unwrap_or((request.path.as_str(), ""));
        let parameter = |key: &str| query.split('&').find_map(|it| it.strip_prefix(key));
        let mut segments = path.split('/').skip(1);
        let [kind, target, verb] = [(); 3].map(|()| segments.next().unwrap_or_default());
        let is_target = |it: &Object| it.kind == kind && (it.id == target || it.name == target);
        let found = self.objects.iter().position(is_target);
        let found = found.ok_or((404_u16, "no such object"));
        if verb == "protection" {
            return Ok(json!({}));
        }
        if let Some(history) = self
            .history
            .clone()
            .filter(|_| kind == "stacks" && !target.is_empty())
        {
            let line = format!("{} {path}", request.method);
            if parameter("dryRun=").is_some() {
                self.check(&format!("try {line}"))?;
                let sent: Value = serde_json::from_slice(&request.body).unwrap();
                let services = sent["Services"].as_array().unwrap().iter();
                return Ok(
                    json!({"Services": Vec::from_iter(services.map(|_| json!({"Plan": {}})))}),
                );
            }
            self.check(&line)?;
            if request.method == "GET" {
                return Ok(history);
            }
            self.changes.push(line);
            let number = history["Revisions"].as_array().map_or(0, Vec::len) + 1;
            self.history = self.next_history.take().or(Some(history));
            return Ok(json!({"Revision": number}));
        }
        if request.method == "GET" {
            self.check(&format!("GET {path}"))?;
            return Ok(match (kind, target) {
                ("info", _) => json!({"Swarm": self.swarm.clone().unwrap_or(json!({}))}),
                ("images", _) => json!({"Id": format!("sha256:{target}")}),
                (_, "" | "json") => self.list(kind, parameter("filters=").unwrap_or("{}")),
                _ => self.objects[found?].inspect(),
            });
        }
        let spec: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        let new_name = parameter("name=").or(spec["Name"].as_str());
        let new_name = new_name.unwrap_or_default().to_owned();
        let change = match (target, verb) {
            ("create", _) => format!("create {new_name}"),
            (_, "") => format!("remove {}", self.objects[found?].name),
            _ => format!("{verb} {}", self.objects[found?].name),
        };
        if verb == "update" {
            let object = &self.objects[found?];
            if parameter("version=") != Some(object.version.to_string().as_str()) {
                return Err((500, "update out of sequence"));
            }
            if object.spec["Data"] != spec["Data"] {
                return Err((400, "only updates to Labels are allowed"));
            }
        }
        if parameter("dryRun=").is_some() {
            self.check(&format!("try {change}"))?;
            return Ok(json!({}));
        }
        self.check(&change)?;
        self.changes.push(change);
        if target == "create" {
            let key = if kind == "services" { "ID" } else { "Id" };
            return Ok(json!({key: self.create(kind, &new_name, spec)}));
        }
        let index = found?;
        let object = &mut self.objects[index];
        match verb {
            "start" | "stop" => object.is_started = verb == "start",
            "rename" => object.name = new_name,
            "update" => {
                object.version += 1;
                object.previous_spec = std::mem::replace(&mut object.spec, spec);
            }
            "" => drop(self.objects.remove(index)),
            _ => return Err((501, "the fake daemon has no such route")),
        }
        Ok(json!({}))
    }

    fn check(&mut self, request: &str) -> Result<(), (u16, &'static str)> {
        match self.failure.take_if(|it| request.starts_with(it.0)) {
            Some((_, status)) => Err((status, "injected failure")),
            None => Ok(()),
        }
    }

    /// Only the filter `label` has an effect.
    fn list(&self, kind: &str, filters: &str) -> Value {
        let filters: Value = serde_json::from_str(filters).unwrap();
        let labels = filters["label"].as_object().cloned().unwrap_or_default();
        let matches = |it: &&Object| {
            let mut pairs = labels.keys().map(|label| label.split_once('=').unwrap());
            it.kind == kind && pairs.all(|(key, value)| it.spec["Labels"][key] == value)
        };
        let found = self.objects.iter().filter(matches);
        let all: Value = found.map(Object::summary).collect();
        match kind {
            "volumes" => json!({"Volumes": all}),
            _ => all,
        }
    }
}

impl Object {
    fn state(&self) -> Value {
        match (self.is_started, self.spec["Image"].as_str()) {
            (false, _) => json!({"Status": "created"}),
            (_, Some("succeeds")) => json!({"Status": "exited", "ExitCode": 0}),
            (_, Some("fails")) => json!({"Status": "exited", "ExitCode": 3}),
            (_, Some(health @ ("healthy" | "unhealthy"))) => {
                json!({"Status": "running", "Health": {"Status": health}})
            }
            _ => json!({"Status": "running"}),
        }
    }

    fn mounts(&self) -> Value {
        let mounts = self.spec["HostConfig"]["Mounts"]
            .as_array()
            .into_iter()
            .flatten();
        let shown = |it: &Value| json!({"Type": it["Type"], "Name": it["Source"], "RW": it["ReadOnly"] != true});
        mounts.map(shown).collect()
    }

    fn summary(&self) -> Value {
        match self.kind.as_str() {
            "containers" => json!({
                "Id": self.id,
                "Names": [format!("/{}", self.name)],
                "Labels": self.spec["Labels"],
                "ImageID": format!("sha256:{}", self.spec["Image"].as_str().unwrap()),
                "State": self.state()["Status"],
                "Mounts": self.mounts(),
                "NetworkSettings": {"Networks": self.spec["NetworkingConfig"]["EndpointsConfig"]},
            }),
            _ => self.inspect(),
        }
    }

    fn inspect(&self) -> Value {
        match self.kind.as_str() {
            "containers" => json!({"Id": self.id, "Config": self.spec, "State": self.state()}),
            "networks" | "volumes" => {
                let mut all = self.spec.clone();
                all["Id"] = json!(self.id);
                all["Scope"] = json!("swarm");
                all
            }
            _ => json!({
                "ID": self.id,
                "Version": {"Index": self.version},
                "Spec": self.spec,
                "PreviousSpec": self.previous_spec,
            }),
        }
    }
}
