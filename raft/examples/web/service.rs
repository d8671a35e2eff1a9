//! The service. `POST /users/EMAIL` with a name adds a user, whom a worker then welcomes. `GET /users/EMAIL` shows the user.

use super::db::{Error, Index, IndexedMap, Queue, Result, Retry, Serde, Store};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::time::Duration;
use tokio::net::TcpListener;

#[derive(Serialize, Deserialize)]
struct User {
    email: String,
    name: String,
    is_welcomed: bool,
}

const EMAIL: Index<User, String> =
    Index::unique("email", 1, |user| vec![user.email.to_lowercase()]);
/// Maximum bytes of an email address and of a name.
const TEXT_MAX: usize = 256;

#[derive(Clone)]
struct Service {
    store: Store,
    users: IndexedMap<u64, Serde<User>>,
    /// Ids of the users who wait for their welcome.
    welcomes: Queue<u64>,
}

impl Service {
    fn open(store: &Store) -> Result<Self> {
        let users = store.indexed_map("users", &[&EMAIL])?;
        users.build_indexes()?;
        // The first version of the service stored only the address of each user.
        if !store.is_migrated("001-names")? {
            let addresses = store.map::<u64, String>("addresses")?;
            store.migrate_rows("001-names", &addresses, &users, |id, email| {
                let name = email.split('@').next().unwrap_or_default().to_owned();
                Some((id, User { email, name, is_welcomed: true }))
            })?;
        }
        Ok(Self {
            store: store.clone(),
            users,
            welcomes: store.queue("welcomes", Retry::attempts(5))?,
        })
    }

    /// Stores the user and the job together.
    async fn add(&self, email: String, name: String) -> Result<u64> {
        let (Self { users, welcomes, .. }, user) =
            (self.clone(), User { email, name, is_welcomed: false });
        self.store
            .transact_async(move |tx| {
                let id = tx.range_descending(&users, .., 1)?.pop().map_or(1, |(last, _)| last + 1);
                tx.put(&users, &id, &user)?;
                tx.push(&welcomes, &id).map(|_| id)
            })
            .await
    }

    /// Does the jobs that are due, or waits for some.
    async fn welcome(&self) -> Result<()> {
        for job in
            self.welcomes.take_async(16, Duration::from_secs(30), Duration::from_secs(60)).await?
        {
            let users = self.users.clone();
            let welcome = self.store.transact_async(move |tx| {
                tx.ack(&job)?;
                let Some(user) = tx.get(&users, &job.body)? else { return Ok(()) };
                tx.put(&users, &job.body, &User { is_welcomed: true, ..user })
            });
            match welcome.await {
                Err(Error::JobLost { .. }) => {} // another worker has the job
                done => done?,
            }
        }
        Ok(())
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<(StatusCode, String)> {
        let email = request.uri().path().strip_prefix("/users/").filter(|it| it.len() <= TEXT_MAX);
        Ok(match (request.method().clone(), email.map(str::to_owned)) {
            (Method::GET, Some(email)) => {
                match self.users.by(&EMAIL).get_async(&email.to_lowercase()).await? {
                    Some((id, user)) => (
                        StatusCode::OK,
                        format!("{id}: {}, welcomed: {}", user.name, user.is_welcomed),
                    ),
                    None => (StatusCode::NOT_FOUND, "no user has this address".to_owned()),
                }
            }
            (Method::POST, Some(email)) => {
                let body = Limited::new(request.into_body(), TEXT_MAX).collect();
                let Ok(Ok(name)) = tokio::time::timeout(Duration::from_secs(10), body).await else {
                    return Ok((
                        StatusCode::BAD_REQUEST,
                        format!("send a name of at most {TEXT_MAX} bytes"),
                    ));
                };
                match self.add(email, String::from_utf8_lossy(&name.to_bytes()).into_owned()).await
                {
                    Err(Error::Duplicate { owner, .. }) => {
                        (StatusCode::CONFLICT, format!("user {owner} has this address"))
                    }
                    id => (StatusCode::CREATED, id?.to_string()),
                }
            }
            _ => (StatusCode::NOT_FOUND, "use GET or POST on /users/EMAIL".to_owned()),
        })
    }
}

/// Serves until a connection cannot be accepted.
pub async fn serve(
    store: Store,
    listener: TcpListener,
) -> std::result::Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let service = store.run_async(Service::open).await?;
    let worker = service.clone();
    tokio::spawn(async move {
        loop {
            if let Err(error) = worker.welcome().await {
                eprintln!("the worker pauses: {error}");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    });
    loop {
        let (stream, service) = (listener.accept().await?.0, service.clone());
        tokio::spawn(async move {
            let answer = hyper::service::service_fn(|request| async {
                let failed = |error: Error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string());
                let (status, text) = service.answer(request).await.unwrap_or_else(failed);
                let response = Response::builder()
                    .status(status)
                    .header("content-type", "text/plain; charset=utf-8");
                Ok::<_, Infallible>(
                    response.body(Full::new(Bytes::from(text + "\n"))).expect("a valid header"),
                )
            });
            let mut builder = hyper::server::conn::http1::Builder::new();
            // The client may disconnect at any time.
            let _ = builder
                .timer(TokioTimer::new())
                .serve_connection(TokioIo::new(stream), answer)
                .await;
        });
    }
}
