//! Turns the difference between two views of the cluster into the events of Redis Sentinel.
//!
//! | client | asks again or acts after |
//! | --- | --- |
//! | Jedis | `+switch-master` |
//! | go-redis | `+switch-master`, `+replica-reconf-done` |
//! | node-redis | `+sdown`, `-sdown`, `+odown`, `-odown`, `+slave`, `+sentinel`, `+slave-reconf-done` |
//! | Redisson | none: it polls |

use crate::serve::admin::sentinel::view::{Instance, View};

/// A channel and a message.
pub type Event = (&'static str, String);

/// Returns the events that lead from `old` to `new`. There are none before the first leader.
pub fn between(old: &View, new: &View) -> Vec<Event> {
    let Some(master) = &new.master else { return Vec::new() };
    let (name, mut events) = (&new.name, Vec::new());
    let at = format!("{name} {} {}", master.host, master.port);
    let has_switched = !old.master.as_ref().is_some_and(|before| before.is_at(master));
    let before = old.master.as_ref().unwrap_or(master);
    if has_switched {
        let message =
            format!("{name} {} {} {} {}", before.host, before.port, master.host, master.port);
        events.extend([("+new-epoch", new.term.to_string()), ("+switch-master", message)]);
    } else if before.is_up && !master.is_up {
        let quorum = format!("master {at} #quorum {0}/{0}", new.quorum);
        events.extend([("+sdown", format!("master {at}")), ("+odown", quorum)]);
    } else if !before.is_up && master.is_up {
        events.extend(["-sdown", "-odown"].map(|channel| (channel, format!("master {at}"))));
    }
    let replica =
        |one: &Instance| format!("slave {} {} {} @ {at}", one.address(), one.host, one.port);
    let sentinel =
        |one: &Instance| format!("sentinel {} {} {} @ {at}", one.run_id(), one.host, one.port);
    // A new master has new replicas, as in Redis.
    let known = if has_switched { &[][..] } else { &old.replicas };
    compare((known, &new.replicas), "+slave", replica, &mut events);
    for one in new.replicas.iter().filter(|one| has_switched && one.is_up) {
        events.extend(["+slave-reconf-done", "+replica-reconf-done"].map(|it| (it, replica(one))));
    }
    compare((&old.sentinels, &new.sentinels), "+sentinel", sentinel, &mut events);
    events
}

/// Adds the events of instances that were `added`, went down or came back. A removed instance counts as down.
fn compare(
    (old, new): (&[Instance], &[Instance]),
    added: &'static str,
    describe: impl Fn(&Instance) -> String,
    events: &mut Vec<Event>,
) {
    for one in new {
        let before = old.iter().find(|before| before.is_at(one));
        if before.is_none() {
            events.push((added, describe(one)));
        }
        if before.is_none_or(|before| before.is_up) != one.is_up {
            events.push((if one.is_up { "-sdown" } else { "+sdown" }, describe(one)));
        }
    }
    let removed = old.iter().filter(|one| one.is_up && !new.iter().any(|now| now.is_at(one)));
    events.extend(removed.map(|one| ("+sdown", describe(one))));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(master: (u16, bool), replicas: &[(u16, bool)]) -> View {
        let at = |&(port, is_up)| Instance { host: "h".into(), port, is_up, ..Instance::default() };
        let (master, replicas) = (Some(at(&master)), replicas.iter().map(at).collect());
        View { name: "m".to_owned(), master, replicas, term: 7, quorum: 2, ..View::default() }
    }

    #[test]
    fn a_failover_has_the_events_of_redis() {
        let views = [
            view((1, true), &[(2, true), (3, true)]),
            view((1, false), &[(2, true), (3, true)]),
            view((2, true), &[(1, false), (3, true)]),
            view((2, true), &[(1, false), (3, true)]),
            view((2, true), &[(1, true)]),
        ];
        let events = views.windows(2).flat_map(|pair| between(&pair[0], &pair[1]));
        let lines: Vec<_> = events.map(|(channel, text)| format!("{channel} {text}")).collect();
        let expected = [
            "+sdown master m h 1",
            "+odown master m h 1 #quorum 2/2",
            "+new-epoch 7",
            "+switch-master m h 1 h 2",
            "+slave slave h:1 h 1 @ m h 2",
            "+sdown slave h:1 h 1 @ m h 2",
            "+slave slave h:3 h 3 @ m h 2",
            "+slave-reconf-done slave h:3 h 3 @ m h 2",
            "+replica-reconf-done slave h:3 h 3 @ m h 2",
            "-sdown slave h:1 h 1 @ m h 2",
            "+sdown slave h:3 h 3 @ m h 2",
        ];
        assert_eq!(lines, expected);
    }
}
