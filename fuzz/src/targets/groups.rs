//! The states, requests and answers of groups.

use slotcask_groups::{Answer, Context, Request, State, Step, Use, hash_slot};

/// Each has only one encoding. No step may make a state panic, or lead to one that cannot be stored.
pub fn step(data: &[u8]) -> bool {
    let context = Context { cluster: 10, is_empty: true, ..Context::default() };
    let apply = |state: &State, step: &Step| {
        let next = state.apply(step, &context).ok().and_then(|(_, next)| next);
        let next = next.unwrap_or_else(|| state.clone());
        assert_eq!(State::decode(&next.encode()).as_ref(), Ok(&next));
        let _ = (next.access(10, hash_slot::COUNT - 1, Use::Pop), next.owned(), next.digest());
        next
    };
    let found = Step::Found { cluster: 10 };
    if let Ok(state) = State::decode(data) {
        assert_eq!(state.encode(), data);
        apply(&apply(&state, &found), &Step::Leave { cluster: 10 });
    } else if let Ok(request) = Request::decode(data) {
        assert_eq!(request.encode(), data);
        let first = State::first(Some(10));
        apply(&apply(&first, &found), &request.step);
        apply(&first, &request.step);
    } else {
        return Answer::decode(data).inspect(|answer| assert_eq!(answer.encode(), data)).is_ok();
    }
    true
}
