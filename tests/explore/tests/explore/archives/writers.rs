//! Who may write to an archive.

use super::{DAY, archived, put, refusal, refused, take_over, upload, value_at};
use slotcask::archive::parts::writer::{BaseWriter, LogWriter};
use slotcask::archive::parts::writer_of;
use slotcask::archive::{Error, Phase, RestoreOptions};
use slotcask_explore::archives::Site;
use std::assert_matches;
use std::time::Duration;

#[test]
fn restored_store_archives_again() {
    let (mut site, mut node, first) = archived(2);
    let mistake = upload(&site, &mut node, "mistake");
    let mut restored = site.restore(Some(first)).unwrap();
    take_over(&mut site, &mut restored);
    let mended = upload(&site, &mut restored, "mended");
    // The former writer uploads until it notices, and that has no effect.
    put(&node, "k", "stale");
    refused(&site, &mut node, "restored store");
    for (at, value) in [
        (Some(first), "first"),
        (Some(mistake), "mistake"),
        (Some(mended), "mended"),
        (None, "mended"),
    ] {
        assert_eq!(value_at(&mut site, at).unwrap(), value);
    }
    // The new writer needs no second take-over after a restart.
    let mut restored = site.open(restored.close().unwrap()).unwrap();
    upload(&site, &mut restored, "later");
    assert_eq!((value_at(&mut site, None).unwrap().as_str(), restored.status().gaps), ("later", 0));
}

#[test]
fn a_replaced_heir_does_not_undo_a_take_over() {
    let (mut site, mut old, _) = archived(1);
    let mut heir = site.promote_follower_of(&old).unwrap();
    upload(&site, &mut heir, "heir");
    take_over(&mut site, &mut old);
    upload(&site, &mut old, "chosen");
    for _ in 0..2 {
        refused(&site, &mut heir, "another copy");
        // Later lines must remember the take-over.
        old = site.open(old.close().unwrap()).unwrap();
        site.flush(&mut old).unwrap();
    }
    let mut later = site.promote_follower_of(&heir).unwrap();
    refused(&site, &mut later, "another copy");
    assert_eq!(value_at(&mut site, None).unwrap(), "chosen");
    let mut next = site.promote_follower_of(&old).unwrap();
    site.flush(&mut next).unwrap();
}

#[test]
fn a_follower_of_the_former_leader_does_not_replace_the_heir() {
    let (mut site, old, _) = archived(1);
    let mut heir = site.promote_follower_of(&old).unwrap();
    upload(&site, &mut heir, "heir");
    put(&old, "k", "stale");
    let mut late = site.promote_follower_of(&old).unwrap();
    refused(&site, &mut late, "another copy");
    assert_eq!(value_at(&mut site, None).unwrap(), "heir");
    take_over(&mut site, &mut late);
    assert_eq!(value_at(&mut site, None).unwrap(), "stale");
}

#[test]
fn changes_cover_the_times_before_a_take_over() {
    let (mut site, mut node, first) = archived(2);
    node.store.clear_table("t").unwrap();
    site.flush(&mut node).unwrap();
    let mut restored = site.restore(Some(first)).unwrap();
    take_over(&mut site, &mut restored);
    restored.store.rename_table("t", "u").unwrap();
    site.flush(&mut restored).unwrap();
    let mut found = Vec::new();
    let spans = site.archive().unwrap().changes((first, None), None, &mut |change| {
        found.extend((change.table == "t").then(|| format!("{:?}", change.kind)));
        true
    });
    assert_eq!(
        (spans.unwrap().len(), found.join(", ").as_str()),
        (2, "Clear, Rename { to: \"u\" }")
    );
}

#[test]
fn a_lost_base_from_before_a_take_over_is_reported() {
    // With a short time to keep, a mark of retention names the base.
    for keep in [DAY, Duration::from_secs(1)] {
        let (mut site, node, first) = archived(1);
        let mut node = site.open(node.close().unwrap()).unwrap();
        upload(&site, &mut node, "second");
        (site.settings.keep, site.settings.retain_every) = (keep, Duration::from_secs(1));
        let mut restored = site.restore(Some(first)).unwrap();
        take_over(&mut site, &mut restored);
        site.pass(5000, &mut [&mut restored]);
        assert_eq!(site.memory.names("retired/").is_empty(), keep == DAY);
        let archive = site.archive().unwrap();
        let findings = || archive.verify(&mut |_| true).unwrap().findings;
        assert!(findings().is_empty());
        let done = site.memory.names("base/").into_iter().find(|name| name.ends_with("/done"));
        site.memory.state().objects.remove(&done.unwrap());
        for found in [findings(), archive.list().unwrap().troubles] {
            assert_matches!(&found[..], [Error::Missing { object, .. }] if object.ends_with("/done"));
        }
        assert_eq!(value_at(&mut site, None).unwrap(), "first");
    }
}

#[test]
fn the_objects_of_two_stores_restore_nothing_by_default() {
    let (mut site, _, _) = archived(1);
    let mut other = Site::new(2, 1);
    let mut node = other.create().unwrap();
    other.flush(&mut node).unwrap();
    let objects = other.memory.state().objects.clone();
    site.memory.state().objects.extend(objects);
    assert!(refusal(&mut site, None).to_string().contains("two stores"));
}

#[test]
fn trial_restore_is_refused() {
    let (mut site, mut node, _) = archived(1);
    let (mut trial, before) = (site.restore(None).unwrap(), site.memory.names(""));
    put(&trial, "k", "trial");
    refused(&site, &mut trial, "restored or copied");
    assert_eq!(site.memory.names(""), before);
    upload(&site, &mut node, "second");
    assert_eq!(value_at(&mut site, None).unwrap(), "second");
}

#[test]
fn an_older_copy_of_the_writer_is_refused() {
    let (mut site, mut node, _) = archived(1);
    let snapshot = node.disk.after_kill();
    upload(&site, &mut node, "second");
    let mut older = site.open(snapshot).unwrap();
    // Its new records take the sequences of those that the archive has.
    (0..5).for_each(|_| put(&older, "k", "other"));
    refused(&site, &mut older, "later writes");
    assert_eq!(value_at(&mut site, None).unwrap(), "second");
}

#[test]
fn other_store_deletes_nothing() {
    let (mut site, node, first) = archived(1);
    drop(node);
    let before = site.memory.names("");
    (site.settings.keep, site.settings.grace) = (Duration::ZERO, Duration::ZERO);
    let mut other = site.create().unwrap();
    put(&other, "k", "other");
    refused(&site, &mut other, "another store");
    assert_eq!(site.memory.names(""), before);
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
}

#[test]
fn stalled_writer_after_retention() {
    let (mut site, mut stalled, _) = archived(1);
    let stalled_line = stalled.status().line.unwrap();
    site.settings = slotcask_explore::archives::settings();
    let mut heir = site.restore(None).unwrap();
    take_over(&mut site, &mut heir);
    for round in 0..40 {
        put(&heir, "k", &round.to_string());
        site.pass(1000, &mut [&mut heir]);
    }
    assert_eq!(
        site.memory.names("lines/").len(),
        1,
        "retention has removed the old line and the take-over"
    );
    // Its base and its pass of retention run before it notices the heir.
    put(&stalled, "k", "stale");
    stalled.writer.want_base();
    for _ in 0..20 {
        stalled.bases.step();
    }
    assert!(!site.memory.names(&format!("base/{stalled_line}")).is_empty());
    refused(&site, &mut stalled, "restored store");
    assert_eq!(value_at(&mut site, None).unwrap(), "39");
    site.pass(5000, &mut [&mut heir]);
    assert_eq!(site.memory.names(&format!("base/{stalled_line}")), [""; 0]);
    assert!(site.archive().unwrap().verify(&mut |_| true).unwrap().findings.is_empty());
}

#[test]
fn a_named_line_has_the_writes_of_a_replaced_writer() {
    let (mut site, mut node, _) = archived(1);
    site.settings.idle_interval = super::DAY;
    node = site.open(node.close().unwrap()).unwrap();
    site.flush(&mut node).unwrap();
    let mut heir = site.restore(None).unwrap();
    take_over(&mut site, &mut heir);
    put(&node, "k", "stale");
    site.pass(3000, &mut [&mut node]);
    let stale = node.status().restorable.unwrap();
    assert!(matches!(refusal(&mut site, Some(stale)), Error::OutOfRange { .. }));
    let disk = site.disk();
    site.restore_to(&disk, RestoreOptions::new().line(node.status().line.unwrap())).unwrap();
    assert_eq!(
        site.open(disk).unwrap().store.open_cask("t").unwrap().get("k").unwrap().unwrap(),
        b"stale"
    );
    // A flush notices the take-over without waiting for `idle_interval`.
    assert!(site.flush(&mut node).is_err());
    assert_eq!(node.status().phase, Phase::Refused);
}

#[test]
fn a_flush_notices_a_take_over_between_its_uploads() {
    let (mut site, mut node, _) = archived(1);
    site.settings.idle_interval = DAY;
    node = site.open(node.close().unwrap()).unwrap();
    site.flush(&mut node).unwrap();
    // More chunks than one step uploads.
    for key in 0..300 {
        put(&node, &key.to_string(), &"v".repeat(1000));
    }
    let request = node.writer.want_chunk().unwrap();
    site.clock.advance(Duration::from_millis(100));
    node.log.step();
    assert!(!node.writer.has_reached(&request));
    let mut heir = site.restore(None).unwrap();
    take_over(&mut site, &mut heir);
    for _ in 0..100 {
        site.pass(100, &mut [&mut node]);
        assert!(!node.writer.has_reached(&request), "a restore lacks these writes");
    }
    assert_eq!(node.status().phase, Phase::Refused);
}

#[test]
fn a_take_over_from_a_machine_whose_clock_is_ahead_refuses_no_promotion() {
    let (mut site, _, first) = archived(1);
    let mut new = site.restore(Some(first)).unwrap();
    let (id, now_ms) = (refused(&site, &mut new, "restored"), site.now().ms());
    site.clock.set_wall_ms(now_ms + 86_400_000);
    site.archive().unwrap().take_over(id).unwrap();
    site.clock.set_wall_ms(now_ms);
    site.flush(&mut new).unwrap();
    let mut promoted = site.promote_follower_of(&new).unwrap();
    site.flush(&mut promoted).unwrap();
}

#[test]
fn a_required_archive_is_never_begun() {
    let (mut site, mut node, _) = archived(1);
    let hidden = std::mem::take(&mut site.memory.state().objects);
    node.writer = writer_of(&node.store, &site.archive_options().required(true)).unwrap();
    (node.log, node.bases) =
        (LogWriter::new(node.writer.clone()), BaseWriter::new(node.writer.clone()));
    put(&node, "k", "second");
    site.pass(5000, &mut [&mut node]);
    assert_eq!((node.status().phase, site.memory.names("").len()), (Phase::Stalled, 0));
    site.memory.state().objects = hidden;
    site.flush(&mut node).unwrap();
    assert_eq!(
        (value_at(&mut site, None).unwrap().as_str(), node.status().is_new),
        ("second", false)
    );
}
