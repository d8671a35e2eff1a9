//! One budget of descriptors for all ports of the process.
//!
//! Connections get at most half of the limit, and less if the store needs more than the other half. Each port has its own
//! share of that, so the clients of one port cannot lock out those of another.

use crate::serve::args::ServeArgs;
use rustix::process::{Resource, getrlimit};
use slotcask_raft::cluster::gate::{Gate, Place};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// Descriptors that the store may open later, in addition to a quarter of the limit for data files.
const STORE_MORE: usize = 16;

/// The users of the budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// `--listen` and `--tls-listen`.
    Clients,
    Etcd,
    /// The other members of a cluster.
    Members,
    /// `--replicate`.
    Followers,
    Sentinel,
    /// `--metrics`.
    Pages,
}

/// The needs of a port.
#[derive(Debug, Clone, Copy)]
struct Need {
    port: Port,
    /// Number of connections if descriptors are plentiful.
    wanted: usize,
    /// Size of the port's share in relation to the others, if they are not.
    weight: usize,
    /// Descriptors for each connection.
    cost: usize,
}

/// The needs of the open ports, each with its gate. Clients, members and followers are counted by their own servers,
/// which take only the number of places from the gate.
static BUDGET: OnceLock<Vec<(Need, Arc<Gate>)>> = OnceLock::new();

fn needs(args: &ServeArgs) -> Vec<Need> {
    let clients = args.clients_max.get();
    let all = [
        (args.has_redis_port(), Port::Clients, clients, 4, 1),
        (args.etcd.is_on(), Port::Etcd, clients, 4, 1),
        // A member opens about as many connections as it accepts.
        (!args.cluster.is_empty(), Port::Members, 256, 2, 2),
        (args.replicate.is_some(), Port::Followers, 1024, 3, 2),
        (args.sentinel.is_some(), Port::Sentinel, 4096, 1, 1),
        (args.metrics.is_some(), Port::Pages, 16, 1, 1),
    ];
    let need = |(is_open, port, wanted, weight, cost): (bool, _, _, _, _)| {
        is_open.then_some(Need { port, wanted, weight, cost })
    };
    all.into_iter().filter_map(need).collect()
}

/// Divides `descriptors` by weight. A port leaves to the others what it does not want. Returns the number of
/// connections of each port, which is at least 1.
fn divide(needs: &[Need], mut descriptors: usize) -> Vec<usize> {
    let mut order: Vec<_> = needs.iter().enumerate().collect();
    order.sort_by_key(|(_, need)| need.wanted.saturating_mul(need.cost) / need.weight);
    let mut weights: usize = needs.iter().map(|need| need.weight).sum();
    let mut counts = vec![0; needs.len()];
    for (at, need) in order {
        let share = descriptors.saturating_mul(need.weight) / weights;
        counts[at] = need.wanted.min(share / need.cost).max(1);
        descriptors = descriptors.saturating_sub(counts[at] * need.cost);
        weights -= need.weight;
    }
    counts
}

fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// Returns the descriptors that are left for connections, of which `connected` are open already.
fn available(connected: usize) -> usize {
    let (limit, open) = (limit(), std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count));
    let of_store = open.saturating_sub(connected) + (limit / 4).max(STORE_MORE) + STORE_MORE;
    limit.saturating_sub(of_store).min(limit / 2)
}

/// Gives each port of `args` its share. Call it before any port is opened.
pub fn plan(args: &ServeArgs) {
    BUDGET.get_or_init(|| {
        let needs = needs(args);
        let gates = divide(&needs, available(0)).into_iter().map(Gate::new);
        needs.into_iter().zip(gates).collect()
    });
}

/// Lowers the shares to the descriptors that the open store has left. `clients` is the number of connections of
/// [`Port::Clients`].
pub fn fit(clients: usize) {
    let Some(budget) = BUDGET.get() else { return };
    let needs: Vec<Need> = budget.iter().map(|(need, _)| *need).collect();
    let connected = clients + budget.iter().map(|(_, gate)| gate.taken()).sum::<usize>();
    for ((need, gate), count) in budget.iter().zip(divide(&needs, available(connected))) {
        gate.resize(count);
        if count < need.wanted && matches!(need.port, Port::Clients | Port::Etcd | Port::Followers)
        {
            tracing::warn!(
                port = ?need.port,
                clients_max = count,
                wanted = need.wanted,
                descriptors = limit(),
                "fewer clients than --clients-max, or fewer followers, may connect: raise the limit on descriptors (ulimit -n)"
            );
        }
    }
}

/// Returns the gate of a port.
pub fn gate(port: Port) -> Arc<Gate> {
    let found = BUDGET.get().into_iter().flatten().find(|(need, _)| need.port == port);
    found.map_or_else(|| Gate::new(1), |(_, gate)| Arc::clone(gate))
}

/// Waits for the next connection, and for its place. At the limit, it takes the place of a less useful one.
pub async fn accept(listener: &TcpListener, gate: &Arc<Gate>) -> (TcpStream, SocketAddr, Place) {
    loop {
        match listener.accept().await {
            Ok((stream, client)) => return (stream, client, gate.admit().await),
            Err(error) if slotcask_io::free_descriptor_for(&error) => {}
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Returns the maximum number of connections of a port.
pub fn connections_max(port: Port) -> usize {
    gate(port).size()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_share_by_weight_and_pass_on_their_surplus() {
        let need = |wanted, weight, cost| Need { port: Port::Clients, wanted, weight, cost };
        let needs = [need(10_000, 4, 1), need(10_000, 4, 1), need(256, 2, 2), need(16, 1, 1)];
        assert_eq!(divide(&needs, usize::MAX / 2), [10_000, 10_000, 256, 16]);
        assert_eq!(divide(&needs, 516), [200, 200, 50, 16]);
        assert_eq!(divide(&needs, 0), [1; 4]);
    }
}
