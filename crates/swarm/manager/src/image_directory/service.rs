//! The gRPC side of the directory.

use super::ImageDirectory;
use crate::auth::Authorizer;
use crate::control::forward::not_leading;
use crate::floor::admit_transfers;
use consensus::Raft;
use leader::images::{Holdings, NoSources, Orders, Source};
use model::NodeId;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use wire::pb::image_directory as pb;

type Outbound = mpsc::Sender<Result<pb::Orders, Status>>;

#[derive(Clone)]
pub(crate) struct ImageDirectoryService {
    pub(crate) authorizer: Authorizer,
    pub(crate) raft: Raft,
    pub(crate) images: Arc<ImageDirectory>,
}

impl ImageDirectoryService {
    fn caller<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let node = self.authorizer.node(request)?;
        let leads = self.raft.leadership().borrow().is_leader;
        if !leads {
            return Err(not_leading());
        }
        admit_transfers(&self.images.machine.view(), &node)?;
        Ok(node)
    }

    async fn deposed(&self) {
        let mut leadership = self.raft.leadership();
        drop(leadership.wait_for(|it| !it.is_leader).await);
    }

    async fn serve(self, node: NodeId, mut incoming: Streaming<pb::Holdings>, outbound: Outbound) {
        let call = self.images.open(&node);
        // The node's first report causes its first orders.
        let mut own = self.images.mailboxes.open(&node);
        let read = async {
            while let Ok(Some(sent)) = incoming.message().await {
                for (image, error) in &sent.failed {
                    tracing::debug!(%node, image, error, "a node cannot copy an image");
                }
                let holdings = Holdings {
                    port: u16::try_from(sent.port).unwrap_or(0),
                    held: sent.held,
                    failed: sent.failed.into_keys().collect(),
                };
                self.images.note(&node, call, Some(holdings));
            }
        };
        let write = async {
            while own.changed().await.is_ok() {
                let orders = own.borrow_and_update().as_ref().map(|own| pb::Orders {
                    report: own.report.iter().cloned().collect(),
                    copies: own.copies.clone(),
                });
                if outbound.send(Ok(orders.unwrap_or_default())).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = read => {}
            () = write => {}
            () = self.deposed() => {}
        }
        self.images.note(&node, call, None);
    }
}

pub(super) fn copies_of(orders: &Orders, node: &NodeId) -> Vec<pb::CopyOrder> {
    let copies = orders.of(node).map(|(image, auth)| pb::CopyOrder {
        image: image.to_owned(),
        registry_auth: auth.map(|auth| wire::pb::objects::RegistryAuth {
            value: auth.0.clone(),
        }),
    });
    copies.collect()
}

fn source(source: Source) -> Option<pb::Source> {
    let address: IpAddr = source.addr.parse().ok()?;
    Some(pb::Source {
        node: source.node.to_string(),
        addr: SocketAddr::new(address, source.port).to_string(),
        hostname: source.hostname,
        partial: source.partial,
    })
}

#[async_impl::async_impl]
impl pb::image_directory_server::ImageDirectory for ImageDirectoryService {
    type FollowStream = ReceiverStream<Result<pb::Orders, Status>>;

    async fn follow(
        &self,
        request: Request<Streaming<pb::Holdings>>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let node = self.caller(&request)?;
        let (outbound, receiver) = mpsc::channel(1);
        isolation::plain::spawn(self.clone().serve(node, request.into_inner(), outbound));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn find(
        &self,
        request: Request<pb::WhichImage>,
    ) -> Result<Response<pb::Sources>, Status> {
        let node = self.caller(&request)?;
        let image = request.into_inner().image;
        let found = (self.images).with(|it, view, orders| it.find(view, orders, &node, &image));
        let (id, sources) = found.map_err(|why| match why {
            NoSources::NotNeeded => Status::permission_denied(format!(
                "this node has no task that may get {image} from other nodes"
            )),
            NoSources::UnknownId => {
                Status::not_found(format!("no manager of this node's platform holds {image}"))
            }
        })?;
        let sources = sources.into_iter().filter_map(source).collect();
        Ok(Response::new(pb::Sources { id, sources }))
    }

    async fn may_fetch(
        &self,
        request: Request<pb::Fetcher>,
    ) -> Result<Response<pb::Permission>, Status> {
        self.caller(&request)?;
        let pb::Fetcher { node, id } = request.into_inner();
        let node = NodeId::from(node);
        admit_transfers(&self.images.machine.view(), &node)?;
        let granted = (self.images).with(|it, view, orders| it.may_fetch(view, orders, &node, &id));
        Ok(Response::new(pb::Permission { granted }))
    }

    async fn await_copies(
        &self,
        request: Request<pb::WhichImage>,
    ) -> Result<Response<pb::CopiesMade>, Status> {
        let node = self.caller(&request)?;
        let id = request.into_inner().image;
        let mut orders = self.images.orders.subscribe();
        while !self
            .images
            .with(|it, view, _| it.is_copied(view, &node, &id))
        {
            tokio::select! {
                _ = orders.changed() => {}
                () = self.deposed() => return Err(not_leading()),
            }
        }
        Ok(Response::new(pb::CopiesMade {}))
    }
}
