//! The control server of `milena dev`, which injects faults. It runs outside the nodes, so that it
//! responds while they are down. No node has these routes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::ORIGIN;
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use milena_runtime::system::retries::ACCEPT_PAUSE;
use milena_runtime::system::tasks;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::host;
use crate::console::{faults, is_from_own_page};
use crate::context::body;
use crate::context::dev_cluster::{DevControl, act_on_node, add_rule, find_rule, remove_rule};
use crate::context::error::Failure;
use crate::context::misplaced_options::reject_dry_run;

const MAX_BODY_BYTES: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
const ROUTES: &str = "the routes are GET /cluster; POST /nodes/ID/ACTION; GET, POST and DELETE \
                      /faults; and GET and DELETE /faults/ID";

/// Serves a socket, in tasks of the current runtime.
pub fn serve_dev_control(listener: TcpListener, control: Arc<dyn DevControl>) {
    tasks::spawn::<()>(async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => drop(tasks::spawn(serve(stream, control.clone()))),
                Err(_) => sleep(ACCEPT_PAUSE).await,
            }
        }
    });
}

async fn serve(stream: TcpStream, control: Arc<dyn DevControl>) {
    let service = service_fn(move |request: Request<Incoming>| {
        let response = respond(control.clone(), request.map(Body::new));
        async { Ok::<_, Infallible>(response.await.into_response()) }
    });
    let mut builder = http1::Builder::new();
    // The client may have closed the connection.
    let _ = builder.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service).await;
}

async fn respond(control: Arc<dyn DevControl>, request: Request) -> Result<Response, Failure> {
    let advertised = control.describe().advertised.map(|it| it.host);
    host::check_loopback(&request, advertised.as_deref())?;
    let (control, (head, content)) = (&*control, request.into_parts());
    // A browser names the origin of every request that could change something.
    if head.headers.contains_key(ORIGIN) && !is_from_own_page(&head.headers) {
        return Err(Failure::forbidden("the pages of other sites may not inject faults"));
    }
    let Ok(Ok(content)) = timeout(BODY_TIMEOUT, to_bytes(content, MAX_BODY_BYTES)).await else {
        let message = format!("the body is incomplete, or has more than {MAX_BODY_BYTES} bytes");
        return Err(Failure::bad_request(message));
    };
    if !head.method.is_safe() {
        reject_dry_run(&head, &content)?;
    }
    let path: Vec<&str> = head.uri.path().split('/').skip(1).collect();
    Ok(match (head.method.as_str(), path.as_slice()) {
        ("GET", ["cluster"]) => Json(control.describe()).into_response(),
        ("POST", ["nodes", id, action]) => {
            Json(act_on_node(control, id, action).await?).into_response()
        }
        ("GET", ["faults"]) => Json(control.rules().reports()).into_response(),
        ("POST", ["faults"]) => {
            let added = add_rule(control, body::parse(&content)?);
            let added = added
                .map_err(|it| Failure::bad_request(format!("{}: {}", it.field, it.message)))?;
            (StatusCode::CREATED, Json(added)).into_response()
        }
        ("DELETE", ["faults"]) => {
            control.rules().clear();
            StatusCode::NO_CONTENT.into_response()
        }
        ("GET", ["faults", id]) => Json(find_rule(control, id)?).into_response(),
        ("DELETE", ["faults", id]) => {
            remove_rule(control, id).map(|()| StatusCode::NO_CONTENT).into_response()
        }
        (_, [""] | ["console", ..]) => {
            faults::respond(control, &head, &path, content).await.into_response()
        }
        (method, _) => {
            let path = head.uri.path();
            return Err(Failure::not_found(format!("there is no {method} {path}; {ROUTES}")));
        }
    })
}
