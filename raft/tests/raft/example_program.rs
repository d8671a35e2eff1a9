//! Runs the cluster example as a test.

#[allow(dead_code)]
#[path = "../../examples/cluster.rs"]
mod example;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn three_nodes_lose_one_and_grow() {
    let dir = tempfile::tempdir().unwrap();
    example::run(dir.path()).await.unwrap();
}
