//! No message prints a secret that it carries.

use std::fmt::Debug;
use wire::pb::{ca, control, dispatcher, log, objects, routing, tunnel, volume_backups};
use wire::raft;

const SECRET: &str = "hunter2";

/// Messages with a field that is itself a secret. Messages that contain them print them through their `Debug`.
const CARRIERS: [(&str, &str); 27] = [
    ("ca", "IssueRequest.token"),
    ("log", "JoinSecrets.worker_token"),
    ("log", "JoinSecrets.manager_token"),
    ("log", "UpdateCluster.worker_token"),
    ("log", "UpdateCluster.manager_token"),
    ("objects", "Cluster.worker_token"),
    ("objects", "Cluster.manager_token"),
    ("objects", "LabelledToken.secret"),
    ("objects", "UnlockKey.secret"),
    ("objects", "SecretOrConfigSpec.data"),
    ("objects", "StackVariable.value"),
    ("objects", "S3Access.secret_key"),
    ("objects", "BackupTarget.key"),
    ("objects", "BackupTarget.wrapping_key"),
    ("objects", "BackupSchedule.state_key"),
    ("objects", "BackupSetup.state_key"),
    ("objects", "ProviderToken.token"),
    ("objects", "ReceiverAccess.key"),
    ("objects", "AccountBinding.key"),
    ("objects", "RootCa.key_pem"),
    ("objects", "PrivateKey.key_pem"),
    ("raft", "Entry.data"),
    ("raft", "SnapshotRequest.chunk"),
    ("routing", "ProviderAnswer.data"),
    ("tunnel", "Chunk.data"),
    ("volume_backups", "Access.master_key"),
    ("volume_backups", "Access.key_file"),
];
/// Fields with such a name or type that are not secret: they are public, or visible to any reader of logs.
const OPEN: &[(&str, &str)] = &[
    ("control", "WriteRequest.remove_token"),
    ("dispatcher", "Examine.former_keys"),
    ("dispatcher", "FactBatches.chunks"),
    ("dispatcher", "LogFrame.data"),
    ("dispatcher", "MemberFact.tunnel_key"),
    ("logs", "Message.data"),
    ("ca", "RenewRequest.approval"),
    ("objects", "BackupTarget.salt"),
    ("objects", "CertificateOrder.token"),
    ("objects", "Endorsement.signature"),
    ("objects", "NodeDescription.tunnel_key"),
    ("objects", "Seccomp.custom"),
    ("objects", "UserCertificate.fingerprint"),
    ("raft", "SealedBlocks.nonce_prefix"),
    ("routing", "RouterSettings.acme_tokens"),
    ("routing", "RoutingKey.secret"),
];

fn keeps<T: Debug>(message: &T) {
    let printed = format!("{message:?} {message:#?}");
    let bytes = format!("{:?}", SECRET.as_bytes());
    let bytes = bytes.trim_matches(['[', ']']);
    assert!(!printed.contains(SECRET), "{printed}");
    assert!(!printed.contains(bytes), "{printed}");
}

fn text() -> String {
    SECRET.to_owned()
}

fn secret_or_config() -> objects::SecretOrConfigSpec {
    objects::SecretOrConfigSpec {
        name: "a".into(),
        data: text().into(),
        ..Default::default()
    }
}

fn service() -> objects::ServiceSpec {
    objects::ServiceSpec {
        registry_auth: Some(auth()),
        ..Default::default()
    }
}

fn auth() -> objects::RegistryAuth {
    objects::RegistryAuth { value: text() }
}

fn token() -> objects::LabelledToken {
    objects::LabelledToken {
        secret: text(),
        ..Default::default()
    }
}

fn cluster() -> objects::Cluster {
    objects::Cluster {
        ca: Some(objects::RootCa {
            key_pem: text(),
            ..Default::default()
        }),
        worker_token: text(),
        manager_token: text(),
        tokens: vec![token()],
        ..Default::default()
    }
}

#[test]
fn objects_and_their_containers_hide_secrets() {
    keeps(&secret_or_config());
    keeps(&objects::SecretOrConfig {
        spec: Some(secret_or_config()),
        ..Default::default()
    });
    keeps(&service());
    keeps(&objects::Service {
        spec: Some(service()),
        previous_spec: Some(service()),
        ..Default::default()
    });
    keeps(&auth());
    keeps(&objects::ProviderToken { token: text() });
    keeps(&routing::ProviderRequest {
        path: text(),
        header_values: vec![text()],
        body: Some(text()),
        ..Default::default()
    });
    keeps(&routing::ProviderAnswer {
        data: text().into(),
        ..Default::default()
    });
    keeps(&objects::ReceiverAccess {
        url: text(),
        key: text().into(),
    });
    keeps(&objects::ClusterSpec {
        autolock: Some(objects::UnlockKey { secret: text() }),
        ..Default::default()
    });
    keeps(&token());
    keeps(&cluster());
    keeps(&cluster().ca);
}

#[test]
fn requests_and_responses_hide_secrets() {
    keeps(&ca::IssueRequest {
        token: text(),
        ..Default::default()
    });
    keeps(&control::CreateSecretOrConfig {
        spec: Some(secret_or_config()),
        ..Default::default()
    });
    keeps(&control::UpdateSecretOrConfig {
        spec: Some(secret_or_config()),
        ..Default::default()
    });
    keeps(&control::UpdateService {
        spec: Some(service()),
        ..Default::default()
    });
    keeps(&dispatcher::AssignedTask {
        registry_auth: Some(auth()),
        ..Default::default()
    });
}

#[test]
fn log_entries_and_raft_messages_hide_secrets() {
    keeps(&log::UpdateCluster {
        worker_token: Some(text()),
        manager_token: Some(text()),
        ..Default::default()
    });
    keeps(&log::JoinSecrets {
        worker_token: text(),
        manager_token: text(),
        ..Default::default()
    });
    keeps(&log::SetTokens {
        tokens: vec![token()],
        ..Default::default()
    });
    keeps(&objects::S3Access {
        access_key: text(),
        secret_key: text(),
        ..Default::default()
    });
    keeps(&log::CreateService {
        spec: Some(service()),
        ..Default::default()
    });
    keeps(&log::Snapshot {
        secrets_and_configs: vec![objects::SecretOrConfig {
            spec: Some(secret_or_config()),
            ..Default::default()
        }],
        ..Default::default()
    });
    keeps(&raft::AppendRequest {
        entries: vec![raft::Entry {
            payload: Some(raft::entry::Payload::Data(text().into())),
            ..Default::default()
        }],
        ..Default::default()
    });
    keeps(&raft::SnapshotRequest {
        part: Some(raft::snapshot_request::Part::Chunk(text().into())),
    });
}

#[test]
fn certificates_and_updates_of_routes_hide_keys() {
    let key = || Some(objects::PrivateKey { key_pem: text() });
    keeps(&objects::RoutingState {
        account: Some(objects::AcmeAccount {
            key: key(),
            ..Default::default()
        }),
        ca: cluster().ca,
        ..Default::default()
    });
    keeps(&objects::RoutingSettings {
        acme_binding: Some(objects::AccountBinding {
            key: text().into(),
            ..Default::default()
        }),
        ..Default::default()
    });
    keeps(&objects::SiteCertificate {
        issued: Some(objects::IssuedCertificate {
            key: key(),
            ..Default::default()
        }),
        order: Some(objects::CertificateOrder {
            key: key(),
            ..Default::default()
        }),
        ..Default::default()
    });
    keeps(&routing::ServedCertificate {
        key: key(),
        ..Default::default()
    });
}

#[test]
fn destinations_and_orders_of_backups_hide_keys_and_credentials() {
    let s3 = objects::S3Access {
        access_key: text(),
        secret_key: text(),
        ..Default::default()
    };
    let location = Some(objects::BackupLocation {
        s3: Some(s3),
        ..Default::default()
    });
    let destination = objects::BackupTarget {
        location: location.clone(),
        key: text().into(),
        wrapping_key: text().into(),
        ..Default::default()
    };
    let mut access = volume_backups::Access {
        location,
        master_key: text().into(),
        ..Default::default()
    };
    keeps(&model::volume::backup::Access::try_from(access.clone()).unwrap());
    access.key_file = text().into();
    keeps(&access);
    keeps(&destination);
    keeps(&objects::BackupSchedule {
        state_key: text().into(),
        ..Default::default()
    });
    keeps(&objects::BackupSetup {
        state_key: text().into(),
        ..Default::default()
    });
    keeps(&model::volume::backup::Destination::try_from(destination).unwrap());
}

#[test]
fn the_variables_of_stacks_hide_their_values() {
    keeps(&objects::StackVariable {
        name: "KEY".into(),
        value: text().into(),
    });
}

#[test]
fn tunnel_chunks_hide_their_data() {
    keeps(&tunnel::Chunk {
        data: text().into(),
        ..Default::default()
    });
}

/// Every field that looks like a secret or can hold arbitrary data must be classified in one of the lists above.
#[test]
fn every_field_that_may_be_a_secret_is_known() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../proto");
    let mut found = std::collections::BTreeSet::new();
    for entry in std::fs::read_dir(root).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|ending| ending != "proto") {
            continue;
        }
        let (mut package, mut message) = (String::new(), String::new());
        for line in std::fs::read_to_string(&path).unwrap().lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            if let ["package", name] = words[..] {
                package = name.trim_start_matches("starling.").replace(';', "");
            }
            if let ["message", name, ..] = words[..] {
                message = name.to_owned();
            }
            let words = words.strip_prefix(&["optional"]).unwrap_or(&words);
            let (kind, name) = match words {
                ["repeated", kind, name, "=", ..] | [kind, name, "=", ..] => (*kind, *name),
                _ => continue,
            };
            let named = ["token", "secret", "key_pem", "password", "passphrase"];
            // These strings are the IDs of secrets and configs.
            let is_id = name.contains("secret_or_config") || name == "secrets_and_configs";
            let is_text =
                kind == "string" && !is_id && named.iter().any(|part| name.contains(part));
            if kind == "bytes" || is_text {
                found.insert((package.clone(), format!("{message}.{name}")));
            }
        }
    }
    let known = CARRIERS.iter().chain(OPEN);
    let known = known.map(|(package, field)| ((*package).to_owned(), (*field).to_owned()));
    assert_eq!(found, known.collect());
}
