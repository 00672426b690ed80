//! Converts a task's secrets and configs to files and environment variables in its container.

use crate::archives::Archives;
use crate::{NodeContext, SecretsAndConfigs};
use engine::CreateError;
use engine::{Injected, InjectedFile, InjectedVariable};
use model::SecretOrConfigId;
use model::assignment::AssignedTask;
use model::secret_or_config::{FileTarget, SecretOrConfig, SecretOrConfigKind, TEMPLATING_GOLANG};
use notation::template::{Budget, Value, service};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The default directory of secrets, as in Docker.
const SECRETS: &str = "/run/secrets";
/// The default directory of configs, as in Docker.
const CONFIGS: &str = "/";
/// Permission bits that a file can have.
const MODE_BITS: u32 = 0o7777;
/// The threads that expand templated secrets and configs, and unpack archives. Each may need several times the bytes of its budget.
static EXPANDING: Semaphore = Semaphore::const_new(2);

fn invalid<T>(text: impl Into<String>) -> Result<T, CreateError> {
    Err(CreateError::Invalid(text.into()))
}

/// The files and variables to inject into the task's container. `env` is its environment with templates expanded.
pub(crate) async fn prepare(
    task: &AssignedTask,
    node: &NodeContext,
    secrets_and_configs: &SecretsAndConfigs,
    env: &[String],
) -> Result<Injected, CreateError> {
    let mut references = task.spec.container.secrets.iter();
    let mut contents = secrets_and_configs.values();
    if contents.all(|it| it.spec.templating.is_none()) && !references.any(|it| it.file.is_archive())
    {
        return injected(task, node, secrets_and_configs, env);
    }
    let (task, node) = (task.clone(), node.clone());
    let (all, env) = (secrets_and_configs.clone(), env.to_vec());
    isolation::run_limited(&EXPANDING, move || injected(&task, &node, &all, &env)).await
}

fn injected(
    task: &AssignedTask,
    node: &NodeContext,
    secrets_and_configs: &SecretsAndConfigs,
    env: &[String],
) -> Result<Injected, CreateError> {
    let spec = &task.spec.container;
    let directories = spec
        .mounts
        .iter()
        .filter(|it| it.replaces_directory() && !it.read_only);
    let mut injected = Injected {
        user_directories: directories
            .map(|it| Path::new("/").join(&it.target))
            .collect(),
        ..Injected::default()
    };
    if spec.secrets.is_empty() && spec.configs.is_empty() && spec.secret_env.is_empty() {
        return Ok(injected);
    }
    let source = Source {
        task,
        secrets_and_configs,
        // The first of several values counts.
        env: env
            .iter()
            .rev()
            .filter_map(|text| text.split_once('='))
            .collect(),
        context: crate::template::context(task, node),
        budget: Budget::for_files(),
    };
    let mut archives = Archives::of(spec, &task.service_labels);
    for secret in &spec.secrets {
        let data = source.content(SecretOrConfigKind::Secret, &secret.id, &secret.name)?;
        let file = file(SECRETS, &secret.file, data)?;
        if !secret.file.is_archive() {
            injected.files.push(file);
        } else if let Err(why) = archives.unpack(&file.target, &file.data, &mut injected) {
            return invalid(format!("secret {} cannot be unpacked: {why}", secret.name));
        }
    }
    for config in &spec.configs {
        if let Some(target) = &config.file {
            let data = source.content(SecretOrConfigKind::Config, &config.id, &config.name)?;
            injected.files.push(file(CONFIGS, target, data)?);
        }
    }
    for secret in &spec.secret_env {
        let data = source.content(SecretOrConfigKind::Secret, &secret.id, &secret.name)?;
        let value = String::from_utf8(data.to_vec()).ok();
        let Some(value) = value.filter(|value| !value.contains('\0')) else {
            let text = format!(
                "secret {} cannot be used as variable {}: it is not text",
                secret.name, secret.variable
            );
            return invalid(text);
        };
        injected.env.push(InjectedVariable {
            name: secret.variable.clone(),
            value,
        });
    }
    Ok(injected)
}

fn file(base: &str, target: &FileTarget, data: Arc<[u8]>) -> Result<InjectedFile, CreateError> {
    let number = |what: &str, text: &str| match text {
        "" => Ok(0),
        text => text
            .parse()
            .or_else(|_| invalid(format!("{}: {what} {text:?} is not a number", target.name))),
    };
    Ok(InjectedFile {
        // An absolute target replaces the base.
        target: Path::new(base).join(&target.name),
        uid: number("uid", &target.uid)?,
        gid: number("gid", &target.gid)?,
        mode: target.mode & MODE_BITS,
        data,
    })
}

struct Source<'a> {
    task: &'a AssignedTask,
    secrets_and_configs: &'a SecretsAndConfigs,
    env: BTreeMap<&'a str, &'a str>,
    context: Value,
    budget: Budget,
}

impl Source<'_> {
    fn secret_or_config(
        &self,
        kind: SecretOrConfigKind,
        id: &SecretOrConfigId,
        name: &str,
    ) -> Result<&SecretOrConfig, CreateError> {
        let secret_or_config = self
            .secrets_and_configs
            .get(id)
            .filter(|secret_or_config| secret_or_config.kind == kind);
        match secret_or_config {
            Some(secret_or_config) => Ok(secret_or_config),
            None => invalid(format!("{} not found: {name}", kind.name())),
        }
    }

    /// Returns the content, expanded if it is a template. Errors never include the content.
    fn content(
        &self,
        kind: SecretOrConfigKind,
        id: &SecretOrConfigId,
        name: &str,
    ) -> Result<Arc<[u8]>, CreateError> {
        let secret_or_config = self.secret_or_config(kind, id, name)?;
        let data = &secret_or_config.spec.data.0;
        match &secret_or_config.spec.templating {
            None => Ok(Arc::clone(data)),
            Some(driver) if driver.name == TEMPLATING_GOLANG => {
                let what = || format!("the template of {} {name}", kind.name());
                let Ok(text) = std::str::from_utf8(data) else {
                    return invalid(format!("{} is not text", what()));
                };
                let expanded =
                    service::expand_secret_or_config(text, &self.context, &self.budget, |f, a| {
                        self.function(f, a)
                    });
                match expanded {
                    Ok(text) => Ok(Arc::from(text.into_bytes())),
                    Err(why) => invalid(format!("{} cannot be expanded: {why}", what())),
                }
            }
            Some(driver) => invalid(format!("unsupported templating driver {:?}", driver.name)),
        }
    }

    /// Docker's template functions for secrets and configs: `env`, `secret`, `config`. Results are not expanded again.
    fn function(&self, name: &str, wanted: &str) -> Result<String, String> {
        match name {
            "env" => Ok(self.env.get(wanted).copied().unwrap_or_default().to_owned()),
            "secret" => self.secret(wanted),
            _ => self.config(wanted),
        }
    }

    fn secret(&self, target: &str) -> Result<String, String> {
        let secrets = &self.task.spec.container.secrets;
        let found = secrets.iter().find(|secret| secret.file.name == target);
        let found = found.ok_or_else(|| format!("secret target {target} not found"))?;
        self.text(SecretOrConfigKind::Secret, &found.id, &found.name)
    }

    fn config(&self, target: &str) -> Result<String, String> {
        let configs = &self.task.spec.container.configs;
        let named = |file: &FileTarget| file.name == target;
        let found = configs.iter().find(|c| c.file.as_ref().is_some_and(named));
        let found = found.ok_or_else(|| format!("config target {target} not found"))?;
        self.text(SecretOrConfigKind::Config, &found.id, &found.name)
    }

    fn text(
        &self,
        kind: SecretOrConfigKind,
        id: &SecretOrConfigId,
        name: &str,
    ) -> Result<String, String> {
        let secret_or_config = self
            .secret_or_config(kind, id, name)
            .map_err(|e| e.to_string())?;
        let text = std::str::from_utf8(&secret_or_config.spec.data.0);
        let text = text.map_err(|_| format!("{} {name} is not text", kind.name()))?;
        Ok(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::tests::{node, task};
    use model::Driver;
    use model::secret_or_config::{
        ConfigRef, SecretEnv, SecretOrConfigData, SecretOrConfigSpec, SecretRef,
    };

    fn secret_or_config(
        id: &str,
        kind: SecretOrConfigKind,
        data: &str,
        template: bool,
    ) -> Arc<SecretOrConfig> {
        let templating = template.then(|| Driver {
            name: TEMPLATING_GOLANG.into(),
            ..Driver::default()
        });
        Arc::new(SecretOrConfig {
            id: id.into(),
            kind,
            meta: model::Meta::default(),
            spec: Arc::new(SecretOrConfigSpec {
                name: id.into(),
                data: SecretOrConfigData(Arc::from(data.as_bytes())),
                templating,
                ..SecretOrConfigSpec::default()
            }),
        })
    }

    fn target(name: &str) -> FileTarget {
        FileTarget {
            name: name.into(),
            uid: "7".into(),
            gid: "8".into(),
            mode: 0o100_440,
        }
    }

    fn secret(id: &str, name: &str) -> SecretRef {
        SecretRef {
            id: id.into(),
            name: id.into(),
            file: target(name),
        }
    }

    fn config(id: &str, name: &str) -> ConfigRef {
        ConfigRef {
            id: id.into(),
            name: id.into(),
            file: Some(target(name)),
        }
    }

    fn all() -> SecretsAndConfigs {
        let text = r#"{{.Service.Name}} {{env "A"}} {{secret "plain"}} {{config "/etc/c"}}"#;
        [
            secret_or_config("s1", SecretOrConfigKind::Secret, "hunter2", false),
            secret_or_config("s2", SecretOrConfigKind::Secret, text, true),
            secret_or_config("c1", SecretOrConfigKind::Config, "conf", false),
            secret_or_config("bad", SecretOrConfigKind::Secret, "hunter2 {{.Nope}}", true),
        ]
        .map(|secret_or_config| (secret_or_config.id.clone(), secret_or_config))
        .into()
    }

    fn texts(injected: &Injected) -> Vec<(String, String)> {
        let text = |file: &InjectedFile| {
            let content = String::from_utf8(file.data.to_vec()).unwrap();
            (file.target.display().to_string(), content)
        };
        injected.files.iter().map(text).collect()
    }

    #[test]
    fn files_and_variables_are_created() {
        let task = task(|spec| {
            let container = &mut spec.container;
            container.secrets = vec![secret("s1", "plain"), secret("s2", "/made")];
            container.configs = vec![config("c1", "/etc/c"), config("c1", "rel")];
            container.secret_env = vec![SecretEnv {
                id: "s1".into(),
                name: "s1".into(),
                variable: "PASSWORD".into(),
            }];
        });
        let env = ["A=x=y".to_owned()];
        let injected = injected(&task, &node(), &all(), &env).unwrap();
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        assert_eq!(
            texts(&injected),
            [
                pair("/run/secrets/plain", "hunter2"),
                pair("/made", "web x=y hunter2 conf"),
                pair("/etc/c", "conf"),
                pair("/rel", "conf"),
            ]
        );
        let first = &injected.files[0];
        assert_eq!((first.uid, first.gid, first.mode), (7, 8, 0o440));
        assert_eq!(injected.env[0].name, "PASSWORD");
        assert_eq!(injected.env[0].value, "hunter2");
    }

    #[test]
    fn errors_name_the_secret_without_revealing_it() {
        for (id, why) in [
            ("bad", "template of secret bad"),
            ("gone", "secret not found: gone"),
        ] {
            let task = task(|spec| spec.container.secrets = vec![secret(id, "x")]);
            let error = injected(&task, &node(), &all(), &[])
                .unwrap_err()
                .to_string();
            assert!(error.contains(why), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[tokio::test]
    async fn the_templated_files_of_a_task_share_one_budget() {
        let text = r#"{{printf "%9999s" ""}}"#.repeat(100);
        let wide = secret_or_config("c", SecretOrConfigKind::Config, &text, true);
        let all = SecretsAndConfigs::from([(wide.id.clone(), wide)]);
        let with = |count| task(|spec| spec.container.configs = vec![config("c", "/c"); count]);
        assert_eq!(
            prepare(&with(16), &node(), &all, &[])
                .await
                .unwrap()
                .files
                .len(),
            16
        );
        let error = prepare(&with(17), &node(), &all, &[]).await.err().unwrap();
        assert!(error.to_string().contains("bytes for results"), "{error}");
    }
}
