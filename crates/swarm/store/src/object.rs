//! What all replicated objects have in common: each type has one table, one kind of event and one write path.

use crate::Event;
use crate::tables::Tables;
use model::site_certificate::SiteCertificate;
use model::stack::Stack;
use model::{
    Claim, Cluster, ClusterId, Meta, Network, NetworkId, Node, NodeId, SecretOrConfig,
    SecretOrConfigId, Service, ServiceId, Task, TaskId,
};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// An object of the replicated state.
pub trait Object: Clone {
    /// The type of its ID.
    type Id: Clone + Ord + fmt::Debug;
    /// Its id.
    fn id(&self) -> &Self::Id;
    /// Its versions and times.
    fn meta(&self) -> &Meta;
    /// Its mutable metadata. Only the store uses this.
    fn meta_mut(&mut self) -> &mut Meta;
}

macro_rules! objects {
    ($($object:ident $field:ident $id:ident;)*) => {$(
        impl Object for $object {
            type Id = $id;
            fn id(&self) -> &$id {
                &self.$field
            }
            fn meta(&self) -> &Meta {
                &self.meta
            }
            fn meta_mut(&mut self) -> &mut Meta {
                &mut self.meta
            }
        }
    )*};
}

objects! {
    Cluster id ClusterId;
    Service id ServiceId;
    Stack name String;
    Task id TaskId;
    Node id NodeId;
    SecretOrConfig id SecretOrConfigId;
    Network id NetworkId;
    Claim volume String;
    SiteCertificate host String;
}

/// What happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It was created.
    Created,
    /// It was updated.
    Updated {
        /// Its specification was written (and its version is new); otherwise only its status was.
        spec: bool,
    },
    /// It was removed.
    Removed,
}

/// A change to one object. `old` is absent for a new object, and `new` for a removed one.
#[derive(Clone, Debug, PartialEq)]
pub struct Changed<T: Object> {
    /// The object's ID.
    pub id: T::Id,
    /// What happened.
    pub kind: Kind,
    /// The object before the change.
    pub old: Option<Arc<T>>,
    /// The object after the change.
    pub new: Option<Arc<T>>,
}

/// Objects of one kind.
pub(crate) type Table<T> = BTreeMap<<T as Object>::Id, Arc<T>>;

/// Replaces the table's entry for `id` with `new`.
pub(crate) fn replace<T: Object>(
    table: &mut Table<T>,
    id: T::Id,
    new: Option<Arc<T>>,
) -> Changed<T> {
    let old = match &new {
        Some(new) => table.insert(id.clone(), Arc::clone(new)),
        None => table.remove(&id),
    };
    let version = |object: &Arc<T>| object.meta().version;
    let kind = match (old.as_ref().map(version), new.as_ref().map(version)) {
        (None, _) => Kind::Created,
        (Some(_), None) => Kind::Removed,
        (Some(old), Some(new)) => Kind::Updated { spec: old != new },
    };
    Changed { id, kind, old, new }
}

/// An object with its table.
pub(crate) trait Stored: Object {
    /// Stores `new` and updates the indexes. This is the only write path to the tables.
    fn set(tables: &mut Tables, id: Self::Id, new: Option<Arc<Self>>) -> Event;
}
