//! The admin socket: permissions, stale sockets, and the limit on clients.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use ferrolb_speaker::admin::{Reply, Request, Response, listen};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

#[tokio::test]
async fn a_request_has_a_response_on_a_socket_that_only_its_owner_may_use() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("run/speaker.sock");
    let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
    let mut requests = listen(&path, &tasks, shutdown.clone()).await.unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1, "nothing else is left there");
    tasks.spawn(async move {
        let (request, reply) = requests.recv().await.unwrap();
        assert_eq!(request, Request::Layer2);
        reply.send(Reply::Ready(Response::Ok(json!(["fine"])))).unwrap();
    });
    let mut stream = UnixStream::connect(&path).await.unwrap();
    stream.write_all(b"{\"ask\":\"layer2\"}\n").await.unwrap();
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await.unwrap();
    assert_eq!(serde_json::from_str::<Response>(&line).unwrap(), Response::Ok(json!(["fine"])));
    shutdown.cancel();
    tasks.close();
    tasks.wait().await;
    assert!(!path.exists());
}

#[tokio::test]
async fn a_dead_speakers_socket_is_replaced_and_a_living_ones_is_not() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("speaker.sock");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
    let _requests = listen(&path, &tasks, shutdown.clone()).await.unwrap();
    let refused = listen(&path, &tasks, shutdown.clone()).await.unwrap_err();
    assert!(refused.to_string().contains("another speaker listens there"), "{refused}");
    shutdown.cancel();
    tasks.close();
    tasks.wait().await;
}

#[tokio::test]
async fn idle_clients_use_no_more_than_the_client_limit() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("speaker.sock");
    let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
    let mut requests = listen(&path, &tasks, shutdown.clone()).await.unwrap();
    let mut idle = Vec::new();
    for _ in 0..40 {
        idle.push(UnixStream::connect(&path).await.unwrap());
    }
    // One task listens; the others are clients.
    while tasks.len() < 33 {
        tokio::task::yield_now().await;
    }
    let mut client = UnixStream::connect(&path).await.unwrap();
    client.write_all(b"{\"ask\":\"members\"}\n").await.unwrap();
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(tasks.len() == 33 && requests.try_recv().is_err(), "it waits for a free slot");
    drop(idle);
    let (request, _reply) = requests.recv().await.unwrap();
    assert_eq!(request, Request::Members);
    shutdown.cancel();
    tasks.close();
    tasks.wait().await;
}

#[tokio::test]
async fn a_deferred_list_blocks_no_other_request() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("speaker.sock");
    let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
    let mut requests = listen(&path, &tasks, shutdown.clone()).await.unwrap();
    let mut ask = async |reply: Reply| {
        let mut stream = UnixStream::connect(&path).await.unwrap();
        stream.write_all(b"{\"ask\":\"kernelRoutes\"}\n").await.unwrap();
        requests.recv().await.unwrap().1.send(reply).unwrap();
        stream
    };
    let response = async |stream: UnixStream| {
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).await.unwrap();
        serde_json::from_str::<Response>(&line).unwrap()
    };
    let (release, released) = std::sync::mpsc::channel();
    let slow = ask(Reply::list(move || 0..released.recv().unwrap())).await;
    let quick = ask(Reply::deferred(|| "fine")).await;
    assert_eq!(response(quick).await, Response::Ok(json!("fine")));
    release.send(100_000_u32).unwrap();
    assert_eq!(response(slow).await, Response::Ok((0..100_000).collect()));
    shutdown.cancel();
    tasks.close();
    tasks.wait().await;
}
