//! The receivers of notifications.

use super::{Planned, RequestContext};
use model::control::Written;
use model::notify::ReceiverChange;
use model::{Change, id, validate};

pub(super) fn write(context: &mut RequestContext<'_>, mut change: Box<ReceiverChange>) -> Planned {
    if let ReceiverChange::Add(new) = &mut *change {
        new.id = id::encode(context.ids.next_id());
        if new.releases {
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
