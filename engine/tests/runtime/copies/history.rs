//! A standby keeps what its refreshes replace, for all volumes of its group.

use std::fs;
use std::num::NonZeroU64;
use std::time::{Duration, SystemTime};

use engine::copies::{Job, ReceiveMode, Retention, SideCopyRef};

use super::{Site, assert_fails, frozen, side};

async fn refresh(site: &Site, standby: &[SideCopyRef]) {
    site.send(site, standby, frozen(), ReceiveMode::KeepingHistory { now: SystemTime::now() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_returns_to_one_point_and_a_later_member_keeps_its_latest_state() {
    let site = Site::start().await;
    let job = Job::default();
    let standby = ["a", "b", "c"].map(|volume| side(volume, "standby"));
    for volume in ["a", "b", "c"] {
        site.write(volume, "1").await;
    }
    refresh(&site, &standby[..2]).await;

    fs::remove_file(site.live("a", "row")).unwrap();
    site.write("b", "2").await;
    site.write("c", "2").await;
    refresh(&site, &standby).await;

    let points = site.copies.points(standby.to_vec()).await.unwrap().points;
    assert_eq!(Vec::from_iter(points.iter().map(|point| &point.absent[..])), [&[2][..], &[]]);

    let first = NonZeroU64::new(points[0].number);
    let rewind = async || site.copies.rewind(standby.to_vec(), first, "back", &job).await;
    assert_eq!(rewind().await.unwrap(), rewind().await.unwrap());
    for (volume, row) in [("a", "1"), ("b", "1"), ("c", "2")] {
        assert_eq!(site.copied(&side(volume, "back"), "row").await, row);
    }

    for (point, row) in [(first, "1"), (None, "2")] {
        let into = side(&format!("b{row}"), "opened");
        site.copies.extract(standby[1].clone(), point, into.clone(), &job).await.unwrap();
        assert_eq!(site.copied(&into, "row").await, row);
        assert!(site.copies.points(vec![into]).await.unwrap().points.is_empty());
    }

    let keep = Duration::from_hours(1);
    let retention =
        Retention { now: SystemTime::now() + 2 * keep, unseen: Vec::new(), keep, limit_bytes: None };
    assert_eq!(site.copies.thin(standby.to_vec(), retention, &job).await.unwrap().bytes, 0);
    assert_fails(rewind().await, "no longer has that point");
}
