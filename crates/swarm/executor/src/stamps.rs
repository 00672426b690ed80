//! Stamps the volumes that are created for a disposable stack, so that they are deleted with it. A volume loses its stamp
//! when anyone else uses it. See [`model::stack::disposable`].

use agent::ExecError;
use engine::{ContainerConfig, Engine, MountKind, VolumeError, VolumeRequest};
use model::assignment::AssignedTask;
use model::{ClaimState, stack};
use std::sync::Arc;

/// A named volume of a task.
struct Use {
    request: VolumeRequest,
    /// The stamp for the volume. It is empty unless the stack is disposable, and declares the volume as its own.
    stamp: String,
    /// Whether the volume may be created. It may not if a claim says that it exists already.
    may_create: bool,
}

/// The named volumes of a task.
pub(crate) struct Stamps(Arc<[Use]>);

impl Stamps {
    /// Collects the named volumes of a task. The mounts of `config` must begin with those of the task, in the same order.
    pub(crate) fn of(task: &AssignedTask, config: &ContainerConfig) -> Stamps {
        let own = stack::of(&task.service_labels);
        let mounts = task.spec.container.mounts.iter().zip(&config.mounts);
        let uses = mounts.filter_map(|(sent, mount)| {
            let MountKind::Volume(volume) = &mount.kind else {
                return None;
            };
            let is_own = own.is_some_and(|name| sent.is_declared_by(name));
            let mut claims = task.claims.iter().filter(|it| it.volume == volume.name);
            (!volume.name.is_empty()).then(|| Use {
                request: VolumeRequest {
                    name: volume.name.clone(),
                    driver: volume.driver.clone(),
                    options: volume.options.clone(),
                    labels: volume.labels.clone(),
                },
                stamp: if is_own {
                    task.stamp.clone()
                } else {
                    String::new()
                },
                may_create: claims.all(|it| it.state == ClaimState::New),
            })
        });
        Stamps(uses.collect())
    }

    /// Records the use of each volume, and creates those that get a stamp. Call this before anything else creates the
    /// volumes, and again once the container has them, because another task may have created one in between.
    pub(crate) async fn apply(&self, engine: &Engine) -> Result<(), ExecError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let (engine, uses) = (engine.clone(), Arc::clone(&self.0));
        let applied = isolation::blocking::<_, VolumeError>(move || {
            for volume in &*uses {
                // The use is noted first, so that an older volume of this name cannot be deleted after it was found to exist.
                engine.note_volume_use(&volume.request.name, &volume.stamp)?;
                if volume.may_create && !volume.stamp.is_empty() {
                    engine.create_stamped(volume.request.clone(), &volume.stamp)?;
                }
            }
            Ok(())
        });
        let applied = applied.await;
        applied.map_err(|error| crate::tasks::not_created(error.into()))
    }
}
