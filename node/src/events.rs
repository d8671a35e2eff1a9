//! Events of a watch as text and as JSON.

use crate::rows::{append_value, insert_value};
use crate::text::{Style, insert_stored, to_json};
use serde_json::{Map, Value, json};
use slotcask_redis::WatchEvent;
use slotcask_redis::offline::type_of_head;

/// The event as a JSON object.
pub fn json(event: &WatchEvent, style: Style) -> String {
    let mut object = Map::new();
    object.insert("event".to_owned(), json!(event.what));
    if let Some(key) = &event.key {
        insert_stored(&mut object, "key", key, style);
    }
    if let Some(value) = &event.value {
        let name = if event.what == "delete-range" { "end" } else { "value" };
        insert_value(
            &mut object,
            name,
            value,
            type_of_head(value).filter(|_| name == "value"),
            style,
        );
    }
    match &event.previous {
        Some(previous) => {
            insert_value(&mut object, "previous", previous, type_of_head(previous), style)
        }
        None if event.before == "absent" => {
            object.insert("previous".to_owned(), Value::Null);
        }
        None if event.before == "unavailable" => {
            object.insert("previous_unavailable".to_owned(), json!(true));
        }
        None => {}
    }
    if event.time_ms != 0 {
        object.insert("time_ms".to_owned(), json!(event.time_ms));
    }
    object.insert("position".to_owned(), json!(event.position));
    to_json(&Value::Object(object))
}

/// The event as one line: kind, key and value, separated by tabs.
pub fn line(event: &WatchEvent, style: Style) -> Vec<u8> {
    let mut line = event.what.clone().into_bytes();
    for (word, is_value) in [(&event.key, false), (&event.value, event.what == "put")] {
        if let Some(word) = word {
            line.push(b'\t');
            append_value(word, type_of_head(word).filter(|_| is_value), style, &mut line);
        }
    }
    if !event.is_change() {
        line.push(b'\t');
        line.extend_from_slice(event.position.as_bytes());
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_the_event_again() {
        let told = WatchEvent {
            what: "put".into(),
            key: Some(b"a\tb".to_vec()),
            value: Some(b"\xff".to_vec()),
            before: "absent".into(),
            previous: None,
            time_ms: 5,
            position: "01".into(),
        };
        assert_eq!(WatchEvent::of_words(told.words().to_vec()).as_ref(), Some(&told));
        assert_eq!(WatchEvent::of_words(vec![None]), None);
        assert_eq!(line(&told, Style::Escaped), b"put\ta\\tb\t\\xff");
        let object = r#"{"event":"put","key":"a\tb","position":"01","previous":null,"time_ms":5,"value":null,"value_hex":"ff"}"#;
        assert_eq!(json(&told, Style::Escaped), object);
    }
}
