//! Compiles `proto/*.proto` without `protoc` (protox is pure Rust), and generates the table of which log format
//! introduced which field; see `src/log/formats.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write;
use std::path::Path;

/// The large kinds of log changes. Every change takes as much memory as the largest kind that is not boxed, and an entry
/// may have ten thousand small ones.
const BOXED_CHANGES: [&str; 18] = [
    "create_cluster",
    "update_cluster",
    "backup",
    "recovery",
    "create_service",
    "update_service",
    "stack",
    "create_node",
    "set_node_description",
    "set_trust",
    "create_network",
    "create_claim",
    "volume_move",
    "receivers",
    "set_reboots",
    "routing",
    "volume_backups",
    "standbys",
];

fn main() -> Result<(), Box<dyn Error>> {
    // Read the variable at run time, not compile time: the checkout may have been moved with its target directory.
    let root = Path::new(&std::env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    println!("cargo:rerun-if-changed={}", root.display());
    let mut files: Vec<_> = std::fs::read_dir(&root)?
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|ext| ext == "proto"))
        .collect();
    files.sort();
    let descriptors = protox::compile(&files, [&root])?;
    let out = std::env::var("OUT_DIR")?;
    let schema = Schema::of(&descriptors);
    std::fs::write(Path::new(&out).join("format.txt"), schema.list())?;
    let table = schema.table(&root.join("formats"))?;
    std::fs::write(Path::new(&out).join("formats.rs"), table)?;
    let mut builder = tonic_prost_build::configure();
    for kind in BOXED_CHANGES {
        builder = builder.boxed(format!(".starling.log.Change.change.{kind}"));
    }
    builder
        .bytes(".")
        // Ordered maps: equal values have equal bytes on every manager.
        .btree_map(".")
        // Otherwise every change and request is 2 KiB, which is copied at each move.
        .boxed(".starling.objects.ServiceSpec.task")
        .boxed(".starling.control.WriteRequest.write.receivers")
        .boxed(".starling.objects.StandbyChange.change.set")
        .boxed(".starling.control.WriteRequest.write.routing")
        // Secrets are never printed. `src/redacted.rs` implements `Debug` for these.
        .skip_debug([
            ".starling.ca.IssueRequest",
            ".starling.objects.Cluster",
            ".starling.objects.LabelledToken",
            ".starling.objects.UnlockKey",
            ".starling.objects.SecretOrConfigSpec",
            ".starling.objects.StackVariable",
            ".starling.objects.RegistryAuth",
            ".starling.log.JoinSecrets",
            ".starling.objects.S3Access",
            ".starling.objects.ReceiverAccess",
            ".starling.objects.ProviderToken",
            ".starling.routing.ProviderRequest",
            ".starling.routing.ProviderAnswer",
            ".starling.objects.BackupTarget",
            ".starling.objects.BackupSchedule",
            ".starling.objects.BackupSetup",
            ".starling.volume_backups.Access",
            ".starling.objects.RootCa",
            ".starling.objects.PrivateKey",
            ".starling.objects.AccountBinding",
            ".starling.log.UpdateCluster",
            // Parts of the store, with all of its secrets.
            ".starling.raft.Entry",
            ".starling.raft.SnapshotRequest",
            // What is typed into a task, or copied from it.
            ".starling.tunnel.Chunk",
        ])
        .compile_fds(descriptors)?;
    Ok(())
}

/// The messages and enums of log entries.
#[derive(Default)]
struct Schema {
    messages: BTreeMap<String, Vec<Field>>,
    enums: BTreeMap<String, Vec<i32>>,
}

struct Field {
    name: String,
    number: i32,
    /// `int`, or the name of a message or an enum, always without the package `starling`.
    kind: String,
    /// Whether it is part of a `oneof`. A reader that does not know the field finds the `oneof` empty.
    is_choice: bool,
}

/// The files that define log entries.
const FILES: [&str; 16] = [
    "log.proto",
    "common.proto",
    "containers.proto",
    "objects.proto",
    "cluster.proto",
    "providers.proto",
    "job_runs.proto",
    "stacks.proto",
    "move_state.proto",
    "notify.proto",
    "reboots.proto",
    "routes.proto",
    "route_changes.proto",
    "backup_state.proto",
    "backup_changes.proto",
    "standby_state.proto",
];
/// The messages at which a search for new fields starts.
const ROOTS: [(&str, &str); 7] = [
    ("PROPOSAL", "log.Proposal"),
    ("CLUSTER_SPEC", "objects.ClusterSpec"),
    ("GRANT", "objects.Grant"),
    ("NETWORK_SPEC", "objects.NetworkSpec"),
    ("NODE_SPEC", "objects.NodeSpec"),
    ("SECRET_OR_CONFIG_SPEC", "objects.SecretOrConfigSpec"),
    ("SERVICE_SPEC", "objects.ServiceSpec"),
];

impl Schema {
    fn of(descriptors: &tonic_prost_build::FileDescriptorSet) -> Schema {
        let short = |name: &str| name.trim_start_matches(".starling.").to_owned();
        let mut schema = Schema::default();
        for file in &descriptors.file {
            if !FILES.contains(&file.name()) {
                continue;
            }
            let package = format!(".{}", file.package());
            for message in &file.message_type {
                // The only nested messages are map entries.
                let maps = message.nested_type.iter();
                let maps = maps.map(|map| (format!("{}.{}", message.name(), map.name()), map));
                for (name, message) in maps.chain([(message.name().to_owned(), message)]) {
                    let fields = message.field.iter().map(|field| Field {
                        name: field.name().to_owned(),
                        number: field.number(),
                        kind: match short(field.type_name()) {
                            kind if kind.is_empty() => {
                                format!("{:?}", field.r#type()).to_lowercase()
                            }
                            kind => kind,
                        },
                        is_choice: field.oneof_index.is_some() && !field.proto3_optional(),
                    });
                    let name = short(&format!("{package}.{name}"));
                    schema.messages.insert(name, fields.collect());
                }
            }
            for kind in &file.enum_type {
                let values = kind.value.iter().map(|value| value.number()).collect();
                let name = short(&format!("{package}.{}", kind.name()));
                schema.enums.insert(name, values);
            }
        }
        schema
    }

    /// One line for each field and each value of an enum.
    fn list(&self) -> String {
        let fields = self.messages.iter();
        let fields = fields.flat_map(|(name, fields)| fields.iter().map(|f| field_line(name, f)));
        let values = self.enums.iter();
        let values = values.flat_map(|(name, values)| values.iter().map(|v| value_line(name, *v)));
        let lines: BTreeSet<String> = fields.chain(values).collect();
        lines.into_iter().map(|line| line + "\n").collect()
    }

    /// Generates the table as Rust code. A field that is in no released format belongs to the next one.
    fn table(&self, released: &Path) -> Result<String, Box<dyn Error>> {
        let mut formats: BTreeMap<u32, BTreeSet<String>> = BTreeMap::new();
        for file in std::fs::read_dir(released)? {
            let path = file?.path();
            let number = path.file_stem().and_then(|stem| stem.to_str());
            let number = number.ok_or("a format without a name")?.parse()?;
            let lines = std::fs::read_to_string(&path)?;
            formats.insert(number, lines.lines().map(str::to_owned).collect());
        }
        let present = self.list();
        let present: BTreeSet<&str> = present.lines().collect();
        for (number, lines) in &formats {
            if let Some(lost) = lines.iter().find(|line| !present.contains(line.as_str())) {
                return Err(format!(
                    "format {number} was released with `{lost}`, which has to stay"
                )
                .into());
            }
        }
        let oldest = *formats.keys().next().ok_or("no released format")?;
        let last = *formats.keys().next_back().ok_or("no released format")?;
        let since = |line: &str| {
            let mut known = formats.iter().filter(|(_, lines)| lines.contains(line));
            known.next().map_or(last + 1, |(number, _)| *number)
        };
        let newest = present
            .iter()
            .map(|line| since(line))
            .max()
            .unwrap_or(last)
            .max(last);

        let message_index = |name: &str| self.messages.keys().position(|known| known == name);
        let enum_index = |name: &str| self.enums.keys().position(|known| known == name);
        let mut out = String::new();
        writeln!(
            out,
            "/// The oldest format that is read.\npub const OLDEST: u32 = {oldest};"
        )?;
        writeln!(
            out,
            "/// The format of this version.\npub const NEWEST: u32 = {newest};"
        )?;
        for (constant, message) in ROOTS {
            let root = message_index(message).ok_or(format!("there is no message {message}"))?;
            writeln!(out, "const {constant}: usize = {root};")?;
        }
        writeln!(out, "static MESSAGES: &[Message] = &[")?;
        for (name, fields) in &self.messages {
            writeln!(out, "Message {{ name: {name:?}, fields: &[")?;
            for field in fields {
                let kind = match (message_index(&field.kind), enum_index(&field.kind)) {
                    (Some(message), _) => format!("Kind::Message({message})"),
                    (_, Some(value)) => format!("Kind::Enum({value})"),
                    _ => "Kind::Plain".to_owned(),
                };
                let since = since(&field_line(name, field));
                let (number, name, is_choice) = (field.number, &field.name, field.is_choice);
                writeln!(
                    out,
                    "Field {{ number: {number}, name: {name:?}, since: {since}, is_choice: {is_choice}, kind: {kind} }},"
                )?;
            }
            writeln!(out, "] }},")?;
        }
        writeln!(out, "];\nstatic ENUMS: &[&[(i32, u32)]] = &[")?;
        for (name, values) in &self.enums {
            let values = values.iter();
            let values: Vec<_> = values.map(|v| (*v, since(&value_line(name, *v)))).collect();
            writeln!(out, "&{values:?},")?;
        }
        writeln!(out, "];")?;
        Ok(out)
    }
}

fn field_line(message: &str, field: &Field) -> String {
    format!(
        "{message}.{} = {}: {}",
        field.name, field.number, field.kind
    )
}

fn value_line(name: &str, value: i32) -> String {
    format!("{name} has {value}")
}
