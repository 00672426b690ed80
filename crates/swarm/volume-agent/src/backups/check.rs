//! One check: the structure and a share of the data of some repositories, and then a command on restored copies.

use super::Backups;
use super::job::{Job, Owner, Part};
use model::BackupRunId;
use model::service::SERVICE_ID_LABEL;
use model::volume::backup::{Access, CheckOutcome, CheckPolicy, CheckedVolume, News, Phase};
use notation::error::with_causes;
use repository::{ErrorKind, OnProgress};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio_util::io::SyncIoBridge;

/// What a check is to do.
pub(super) struct Check {
    pub(super) id: BackupRunId,
    pub(super) volumes: Vec<(CheckedVolume, Access)>,
    pub(super) policy: CheckPolicy,
}

/// Checks the structure of a volume's repository and a share of its data. Returns the size of the volume's last backup.
async fn examine(
    (volume, access): &(CheckedVolume, Access),
    progress: OnProgress,
) -> Result<u64, repository::Error> {
    repository::check_share(access.clone(), volume.share, progress).await?;
    let last = repository::list(access.clone())
        .await?
        .into_iter()
        .find(|backup| backup.id == volume.backup);
    last.map(|backup| backup.bytes)
        .ok_or_else(|| repository::Error {
            kind: ErrorKind::NoBackup,
            text: "the last backup is missing from the repository: make another".into(),
        })
}

impl Check {
    pub(super) fn start(self, backups: &Backups, owner: Arc<dyn Owner>) -> Job {
        let (names, work) = (self.names(), Arc::default());
        let parts = Vec::from_iter(
            names
                .iter()
                .map(|name| Part::new(name.clone(), Phase::Checking, Arc::clone(&work))),
        );
        let (id, reported, backups) = (self.id.clone(), parts.clone(), backups.clone());
        let check = Box::pin(async move {
            let turns = Vec::from_iter(backups.turns.take(names).await.into_iter().map(Arc::new));
            let (mut bytes, mut lacked) = (0_u64, None);
            let has_command = !self.policy.command.is_empty();
            for ((volume, part), turn) in self.volumes.iter().zip(&parts).zip(&turns) {
                match examine(volume, part.on_progress(Arc::clone(turn))).await {
                    Ok(size) => bytes = bytes.saturating_add(size),
                    Err(repository::Error { kind, text: error }) => {
                        part.announce(News::Checked(match kind {
                            ErrorKind::Damaged => CheckOutcome::Damaged(error),
                            _ => CheckOutcome::NotPassed(error.into()),
                        }));
                        lacked = Some(&part.name);
                    }
                }
            }
            let tested = match lacked {
                _ if !has_command => Ok(()),
                Some(name) => Err(format!(
                    "its command also needs volume {name}, whose check has failed"
                )),
                None => self.test_restore(&backups.engine, bytes, work).await,
            };
            let outcome = match tested {
                Ok(()) => CheckOutcome::Passed {
                    is_restored: has_command,
                },
                Err(why) => CheckOutcome::NotPassed(why.into()),
            };
            parts
                .iter()
                .for_each(|part| part.announce(News::Checked(outcome.clone())));
        });
        Job::start(id, reported, owner, check)
    }

    fn names(&self) -> Vec<String> {
        self.volumes
            .iter()
            .map(|(volume, _)| volume.name.clone())
            .collect()
    }

    async fn test_restore(
        &self,
        engine: &engine::Engine,
        bytes: u64,
        work: Arc<AtomicU64>,
    ) -> Result<(), String> {
        let CheckPolicy {
            command, service, ..
        } = self.policy.clone();
        let owner = (!service.is_empty()).then_some((SERVICE_ID_LABEL, service));
        let begun = engine
            .begin_restore_test((self.names(), bytes), command, owner, work)
            .await;
        let mut test = begun.map_err(|error| with_causes(&error))?;
        for (volume, access) in &self.volumes {
            let failed = |why| format!("cannot restore volume {}: {why}", volume.name);
            let tar = repository::read(access.clone(), volume.backup.clone())
                .await
                .map_err(|error| failed(error.text))?;
            test.add(&volume.name, Box::new(SyncIoBridge::new(tar)))
                .await
                .map_err(|error| failed(with_causes(&error)))?;
        }
        test.run().await.map_err(|error| with_causes(&error))
    }
}
