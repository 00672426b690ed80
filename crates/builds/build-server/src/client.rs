//! The builder's interface to the client of a build.

use crate::BuildServer;
use crate::directory::Directory;
use crate::session::{Link, PIPE};
use api_types::StringMap;
use async_trait::async_trait;
use builder::{ClientDirectory, Error, Reader, Session, Writer};
use buildkit::grpc::{Input, Output};
use buildkit::proto::{BytesMessage, CredentialsResponse, Empty, IdRequest};
use buildkit::transfer::{self, Selection};
use buildkit::{Code, Message, Status, names};
use futures_util::stream;
use http::{HeaderMap, HeaderValue};
use images::Auth;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncWrite, DuplexStream};
use tokio::net::UnixStream;
use tokio::sync::oneshot;
use tokio_util::io::StreamReader;
use tokio_util::task::AbortOnDropHandle;

/// The name of the upload that [`Client::with_request`] provides.
pub const BODY: &str = "body";

/// The data that came with the build request, and the sessions that provide the rest.
#[derive(Default)]
pub struct Client {
    session: Option<Link>,
    /// The dedicated sessions of directories that several builds share.
    shared: BTreeMap<String, Link>,
    /// The keys of directories whose key differs from their session's.
    keys: StringMap,
    body: Mutex<Option<Reader>>,
    /// Credentials by registry domain.
    credentials: BTreeMap<String, Auth>,
}

impl Client {
    /// Waits for the session, unless its ID is empty, and for the sessions that the attributes name.
    pub async fn find(
        server: &BuildServer,
        session: &str,
        attributes: &StringMap,
    ) -> builder::Result<Client> {
        let mut client = Client::default();
        if !session.is_empty() {
            client.session = Some(server.sessions.wait(session).await?);
        }
        for (key, value) in attributes {
            if let Some(name) = key.strip_prefix("local-sessionid:") {
                client
                    .shared
                    .insert(name.to_owned(), server.sessions.wait(value).await?);
            } else if let Some(name) = key.strip_prefix("sharedkey:localdir:") {
                client.keys.insert(name.to_owned(), value.clone());
            }
        }
        Ok(client)
    }

    /// Adds the build context and the registry credentials that came with the request.
    pub fn with_request(self, body: Reader, credentials: BTreeMap<String, Auth>) -> Client {
        Client {
            body: Mutex::new(Some(body)),
            credentials,
            ..self
        }
    }

    /// Runs `work`, and cancels it if the session closes.
    pub(crate) fn while_connected<T>(
        &self,
        work: impl Future<Output = builder::Result<T>>,
    ) -> impl Future<Output = builder::Result<T>> {
        let closed = self
            .session
            .as_ref()
            .map(|link| link.closed.clone())
            .unwrap_or_default();
        // The build future is large. Unboxed, it would be copied into each enclosing future.
        let work = Box::pin(work);
        async move {
            let done = closed.run_until_cancelled(work).await;
            done.unwrap_or_else(|| Err(Error::failed("the client has closed its session")))
        }
    }

    fn link(&self) -> io::Result<&Link> {
        let text = "this feature needs a session, and this client has none: use `starling build` or `docker buildx build`";
        self.session
            .as_ref()
            .ok_or_else(|| io::Error::new(io::ErrorKind::Unsupported, text))
    }

    fn open(
        &self,
        method: &'static str,
        key: &'static str,
        value: &str,
    ) -> io::Result<(Output, Input)> {
        let mut metadata = HeaderMap::new();
        metadata.insert(key, HeaderValue::from_str(value).map_err(io::Error::other)?);
        Ok(self.link()?.channel.open(method, metadata))
    }

    /// Requests an item from the client. Returns `None` if the client lacks the item or does not implement the method.
    pub(crate) async fn ask<A: Message + Default>(
        &self,
        method: &'static str,
        id: &str,
    ) -> io::Result<Option<A>> {
        let Some(link) = &self.session else {
            return Ok(None);
        };
        match link
            .channel
            .unary(method, &IdRequest { id: id.to_owned() })
            .await
        {
            Ok(answer) => Ok(Some(answer)),
            Err(status) if matches!(status.code(), Code::NotFound | Code::Unimplemented) => {
                Ok(None)
            }
            Err(status) => Err(failed(status)),
        }
    }
}

/// Converts a client's gRPC error into an I/O error.
pub(crate) fn failed(status: Status) -> io::Error {
    let kind = match status.code() {
        Code::NotFound => io::ErrorKind::NotFound,
        Code::Unavailable => io::ErrorKind::ConnectionAborted,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, status.message())
}

#[async_trait]
impl Session for Client {
    fn directory(&self, name: &str) -> io::Result<Box<dyn ClientDirectory>> {
        let link = self.shared.get(name).map_or_else(|| self.link(), Ok)?;
        let key = self.keys.get(name).unwrap_or(&link.key);
        Ok(Box::new(Directory {
            channel: link.channel.clone(),
            name: name.to_owned(),
            key: key.clone(),
        }))
    }

    async fn secret(&self, id: &str) -> io::Result<Option<Vec<u8>>> {
        let secret = self.ask::<BytesMessage>(names::GET_SECRET, id).await?;
        Ok(secret.map(|secret| secret.data.into()))
    }

    async fn has_ssh(&self, id: &str) -> io::Result<bool> {
        match self.ask::<Empty>(names::CHECK_AGENT, id).await {
            // Docker's clients report an unknown agent without a specific status code.
            Err(error) if error.kind() == io::ErrorKind::Other => Ok(false),
            answer => Ok(answer?.is_some()),
        }
    }

    async fn forward_ssh(&self, id: &str, mut connection: UnixStream) -> io::Result<()> {
        let (output, mut input) = self.open(names::FORWARD_AGENT, names::SSH_ID, id)?;
        let (mut reader, mut writer) = connection.split();
        let questions = async {
            output.copy_from(&mut reader).await?;
            output.finish().await;
            // The last responses have yet to arrive.
            std::future::pending::<Result<(), Status>>().await
        };
        tokio::select! {
            ended = questions => ended.map_err(failed),
            ended = input.copy_to(&mut writer) => ended.map_err(failed),
        }
    }

    async fn credentials(&self, domain: &str) -> io::Result<Option<Auth>> {
        if let Some(auth) = self.credentials.get(domain) {
            return Ok(Some(auth.clone()));
        }
        // Clients look up credentials by the host that is actually contacted.
        let host = if domain == "docker.io" {
            "registry-1.docker.io"
        } else {
            domain
        };
        let answer = self
            .ask::<CredentialsResponse>(names::CREDENTIALS, host)
            .await?;
        Ok(answer
            .filter(|answer| !answer.secret.is_empty())
            .map(|answer| match answer.username.is_empty() {
                true => Auth::Identity(answer.secret),
                false => Auth::Basic {
                    username: answer.username,
                    password: answer.secret,
                },
            }))
    }

    async fn upload(&self, name: &str) -> io::Result<Reader> {
        if name == BODY
            && let Some(body) = isolation::lock(&self.body).take()
        {
            return Ok(body);
        }
        let (output, input) = self.open(names::UPLOAD, names::URL_PATH, &format!("/{name}"))?;
        output.finish().await;
        let pieces = stream::try_unfold(input, |mut input| async move {
            let piece = input.next::<BytesMessage>().await.map_err(failed)?;
            io::Result::Ok(piece.map(|piece| (piece.data, input)))
        });
        Ok(Box::pin(StreamReader::new(Box::pin(pieces))))
    }

    async fn write_file(&self, number: usize) -> io::Result<Writer> {
        let (output, mut input) =
            self.open(names::FILE_SEND, names::EXPORTER_ID, &number.to_string())?;
        let (pipe, mut bytes) = tokio::io::duplex(PIPE);
        let (whole, is_whole) = oneshot::channel();
        let sending = isolation::plain::spawn(async move {
            let sent = output.copy_from(&mut bytes).await;
            if sent.is_ok() && is_whole.await.is_ok() {
                output.finish().await;
            }
            drop(output);
            // The client's error is more informative than a broken stream.
            input.end().await.and(sent).map_err(failed)
        });
        Ok(Box::pin(File {
            pipe,
            whole: Some(whole),
            sending: Some(AbortOnDropHandle::new(sending)),
        }))
    }

    async fn write_directory(&self, number: usize, root: &Path) -> io::Result<()> {
        let root = OwnedFd::from(tokio::fs::File::open(root).await?.into_std().await);
        let (output, mut input) =
            self.open(names::FILE_SEND, names::EXPORTER_ID, &number.to_string())?;
        transfer::send(root, Selection::default(), &output, &mut input)
            .await
            .map_err(failed)?;
        output.finish().await;
        input.end().await.map_err(failed)
    }
}

/// A file on the client's machine.
struct File {
    pipe: DuplexStream,
    /// Signals that the pipe ended because the file is complete, not because of a failure.
    whole: Option<oneshot::Sender<()>>,
    sending: Option<AbortOnDropHandle<io::Result<()>>>,
}

impl File {
    fn poll_sent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(sending) = &mut self.sending else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        let sent = ready!(Pin::new(sending).poll(cx));
        self.sending = None;
        Poll::Ready(sent?)
    }
}

impl AsyncWrite for File {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match ready!(Pin::new(&mut self.pipe).poll_write(cx, bytes)) {
            Err(broken) => self.poll_sent(cx).map(|sent| sent.and(Err(broken))),
            written => Poll::Ready(written),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(whole) = self.whole.take() {
            let _ = whole.send(());
        }
        ready!(Pin::new(&mut self.pipe).poll_shutdown(cx))?;
        self.poll_sent(cx)
    }
}
