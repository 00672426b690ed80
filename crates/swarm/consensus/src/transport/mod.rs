//! The transport between members: tonic over the channels of the owner's [`Connector`](crate::Connector).

pub(crate) mod network;
pub(crate) mod peer;
pub(crate) mod service;
