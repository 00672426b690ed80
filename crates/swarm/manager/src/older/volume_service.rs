//! Serves the calls of an older node. It repeats each report until the call succeeds.

use crate::volume_orders::{VolumeService, give_up};
use futures_util::stream::{BoxStream, StreamExt};
use model::volume::orders::{Answer, Orders, Part};
use std::future::ready;
use std::sync::Arc;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};
use wire::DecodeError;
use wire::older::{list_of_backups, list_of_moves};
use wire::pb::objects::VolumeCopies;
use wire::pb::volume_backups as backups_pb;
use wire::pb::volume_moves as pb;

type Lists<M> = BoxStream<'static, Result<M, Status>>;

fn try_again() -> Status {
    Status::unavailable("the leader cannot take this call now: try again")
}

impl VolumeService {
    /// Sends one kind of the node's orders whenever that kind changes.
    fn lists<T, M: PartialEq + Send + 'static>(
        &self,
        request: &Request<T>,
        port: Option<u16>,
        encode: fn(&Orders) -> M,
    ) -> Result<Response<Lists<M>>, Status> {
        let (office_ended, node) = (self.here.office_ended(), self.caller(request)?);
        let mut last = None;
        let if_changed = move |orders: Orders| {
            let list = encode(&orders);
            let content = Some(encode(&Orders { index: 0, ..orders }));
            let is_new = content != last;
            last = content;
            ready(is_new.then_some(Ok(list)))
        };
        let mailbox = self.here.follow_orders(&node, port).ok_or_else(try_again)?;
        let all = WatchStream::new(mailbox).filter_map(ready);
        let lists = all.filter_map(if_changed).take_until(office_ended);
        Ok(Response::new(lists.boxed()))
    }

    async fn take<M, T: TryFrom<M, Error = DecodeError>>(
        &self,
        request: Request<M>,
        part: fn(T) -> Part,
    ) -> Result<Answer, Status> {
        let node = self.caller(&request)?;
        let part = (T::try_from(request.into_inner()).map(part))
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let answer = self.here.answer_part(&node, Arc::new(part)).await;
        answer.ok_or_else(try_again)
    }
}

fn told(answer: &Answer) -> Result<Response<pb::Told>, Status> {
    match answer {
        Answer::Recorded => Ok(Response::new(pb::Told {})),
        _ => Err(Status::failed_precondition(
            "this node has no order for that",
        )),
    }
}

#[async_impl::async_impl]
impl pb::volume_moves_server::VolumeMoves for VolumeService {
    type FollowStream = Lists<pb::Orders>;
    type FollowBackupsStream = Lists<backups_pb::Orders>;

    async fn follow(
        &self,
        request: Request<pb::Hello>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let port = u16::try_from(request.get_ref().port).unwrap_or(0);
        self.lists(&request, Some(port), list_of_moves)
    }

    async fn follow_backups(
        &self,
        request: Request<backups_pb::Hello>,
    ) -> Result<Response<Self::FollowBackupsStream>, Status> {
        self.lists(&request, None, list_of_backups)
    }

    async fn tell(&self, request: Request<pb::Report>) -> Result<Response<pb::Told>, Status> {
        told(&self.take(request, Part::Move).await?)
    }

    async fn report_backup(
        &self,
        request: Request<backups_pb::Report>,
    ) -> Result<Response<pb::Told>, Status> {
        told(&self.take(request, Part::Backup).await?)
    }

    async fn tell_copies(
        &self,
        request: Request<VolumeCopies>,
    ) -> Result<Response<pb::Told>, Status> {
        told(&self.take(request, Part::Copies).await?)
    }

    async fn tell_standbys(
        &self,
        request: Request<pb::StandbyReport>,
    ) -> Result<Response<pb::StandbyOrders>, Status> {
        match self.take(request, Part::Standbys).await? {
            Answer::Standbys(orders) => Ok(Response::new((&orders).into())),
            _ => Err(try_again()),
        }
    }

    /// Nodes of this release make this call too.
    async fn release(&self, request: Request<pb::Removal>) -> Result<Response<pb::Told>, Status> {
        let node = self.caller(&request)?;
        give_up::serve(&self.here, node, request.into_inner()).await?;
        Ok(Response::new(pb::Told {}))
    }
}
