//! The receivers of notifications.

use super::{Planned, RequestContext, ensure_managers_have};
use model::control::Written;
use model::notify::ReceiverChange;
use model::{Change, Feature, id, validate};

pub(super) fn write(context: &mut RequestContext<'_>, mut change: Box<ReceiverChange>) -> Planned {
    ensure_managers_have(context.view, Feature::Notifications)?;
    if let ReceiverChange::Add(new) = &mut *change {
        new.id = id::encode(context.ids.next_id());
        if new.releases {
            ensure_managers_have(context.view, Feature::Releases)?;
            new.delivery.announced = crate::notify::releases::so_far(context.view.stacks());
        }
        if new.name.is_empty() {
            let (format, mut number) = (new.format.name(), 1);
            new.name = format.into();
            while context
                .view
                .receivers()
                .iter()
                .any(|it| it.name == new.name)
            {
                number += 1;
                new.name = format!("{format}-{number}");
            }
        }
        validate::secret_or_config_name(&new.name)?;
    }
    Ok((vec![Change::Receivers(change)], Written::Done))
}
