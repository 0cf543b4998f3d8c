use super::*;

fn limited(bytes_per_second: i64) -> ReplicaQuota {
    let mut quota = ReplicaQuota::new(QuotaWindows::default());
    quota.set_limit(bytes_per_second);
    quota
}

fn at(ms: u64) -> MonotonicTime {
    MonotonicTime(ms)
}

#[test]
fn without_a_limit_everything_goes() {
    let mut quota = limited(i64::MAX);
    assert!(!quota.is_limited());
    quota.record(at(0), u64::MAX);
    quota.record(at(1), u64::MAX);
    assert_eq!(quota.allowance(at(1)), QuotaAllowance::Unlimited);
}

/// A burst in the first window is averaged over the whole window.
#[test]
fn the_first_window_counts_whole() {
    let mut quota = limited(1_000);
    assert_eq!(quota.allowance(at(5_000)), QuotaAllowance::Bytes(1_000));
    quota.record(at(5_000), 600);
    assert_eq!(quota.rate(at(5_001)), 600.0);
    assert_eq!(quota.allowance(at(5_001)), QuotaAllowance::Bytes(400));
    quota.record(at(5_001), 400);
    assert_eq!(
        quota.allowance(at(5_002)),
        QuotaAllowance::Bytes(100),
        "the smallest allowance, because the rate is at the limit"
    );
    quota.record(at(5_002), 1);
    assert_eq!(quota.allowance(at(5_003)), QuotaAllowance::NothingUntil(at(6_001)));
}

/// A waiting fetch must be resumed neither too early nor too late.
#[test]
fn the_announced_instant_allows_more_and_none_before() {
    let mut quota = limited(1_000);
    for bytes in [1_500, 1, 3_000, 10_000, 20_000, 999, 40_000] {
        let QuotaAllowance::Bytes(_) = quota.allowance(quota.latest) else {
            panic!("the announced instant allows nothing")
        };
        quota.record(quota.latest, bytes);
        if let QuotaAllowance::NothingUntil(then) = quota.allowance(quota.latest) {
            assert!(then > quota.latest);
            let mut early = quota.clone();
            let before = MonotonicTime(then.0 - 1);
            assert!(
                !matches!(early.allowance(before), QuotaAllowance::Bytes(_)),
                "{bytes} at {then:?}"
            );
            quota.forget(then);
        }
    }
}

/// As in Kafka, a large burst expires with its sample instead of blocking replication until it is
/// paid off.
#[test]
fn bytes_before_all_windows_do_not_count() {
    let mut quota = limited(10);
    quota.record(at(300), 1_000_000);
    assert_eq!(quota.allowance(at(301)), QuotaAllowance::NothingUntil(at(11_300)));
    assert_eq!(quota.rate(at(2_300)), 500_000.0);
    assert_eq!(quota.allowance(at(11_300)), QuotaAllowance::Bytes(10));
    assert_eq!(quota.rate(at(11_300)), 0.0);
}

#[test]
fn the_rate_slides_with_the_windows() {
    let mut quota = limited(i64::MAX);
    for second in 0..30 {
        quota.record(at(second * 1_000), 100);
    }
    assert_eq!(quota.samples.len(), 11);
    let rate = quota.rate(at(29_500));
    assert!((100.0..=110.0).contains(&rate), "{rate}");
    for second in 30..60 {
        quota.record(at(second * 1_000), 300);
    }
    let rate = quota.rate(at(59_500));
    assert!((300.0..=330.0).contains(&rate), "{rate}");
}

#[test]
fn the_long_term_rate_is_the_limit() {
    for (limit, batch) in [(1_000, 100), (100_000, 7_777), (1_000_000, 1_000_000)] {
        let mut quota = limited(limit);
        let (mut gone, mut requested) = (0_u64, 0);
        let end = 600_000;
        while quota.latest < at(end) {
            requested += 1;
            match quota.allowance(quota.latest) {
                QuotaAllowance::Unlimited => panic!("there is a limit"),
                QuotaAllowance::Bytes(bytes) => {
                    let whole = (bytes / batch).max(1) * batch;
                    quota.record(quota.latest, whole);
                    gone += whole;
                }
                QuotaAllowance::NothingUntil(then) => _ = quota.forget(then),
            }
        }
        let per_second = gone as f64 / (end as f64 / 1_000.0);
        let part = per_second / limit as f64;
        assert!((0.85..1.1).contains(&part), "{limit} by {batch}: {per_second}");
        assert!(requested < 30 * end / 1_000, "{limit} by {batch}: asked {requested} times");
    }
}

/// A limit of 0 must not allow everything or cause a division by zero.
#[test]
fn a_limit_of_zero_allows_one_batch_until_it_is_dropped() {
    for limit in [0, -1, i64::MIN] {
        let mut quota = limited(limit);
        assert_eq!(quota.allowance(at(0)), QuotaAllowance::Bytes(0));
        quota.record(at(0), 1);
        assert_eq!(quota.allowance(at(10)), QuotaAllowance::NothingUntil(at(11_000)));
    }
}

#[test]
fn nothing_overflows() {
    let windows = QuotaWindows { count: u32::MAX, size: Duration::MAX };
    for windows in
        [windows, QuotaWindows { count: 0, size: Duration::ZERO }, QuotaWindows::default()]
    {
        for limit in [0, 1, i64::MAX - 1] {
            let mut quota = ReplicaQuota::new(windows);
            quota.set_limit(limit);
            for instant in [0, 1, u64::MAX / 2, u64::MAX - 1, u64::MAX] {
                quota.record(at(instant), u64::MAX);
                let _ = (quota.allowance(at(instant)), quota.rate(at(instant)));
            }
        }
    }
}

/// When the clock goes back, bytes must not be counted at the wrong time or dropped early.
#[test]
fn a_clock_that_goes_back_stands_still() {
    let mut quota = limited(1_000);
    quota.record(at(10_000), 2_000);
    quota.record(at(4_000), 2_000);
    assert_eq!(quota.samples.len(), 1);
    assert_eq!(quota.allowance(at(0)), QuotaAllowance::NothingUntil(at(14_000)));
    assert_eq!(quota.rate(at(0)), 4_000.0);
}

/// Raising or removing a limit resumes waiting fetches and keeps the bytes already counted.
#[test]
fn another_limit_counts_at_once() {
    let mut quota = limited(100);
    quota.record(at(0), 5_000);
    assert_eq!(quota.allowance(at(1_000)), QuotaAllowance::NothingUntil(at(11_000)));
    quota.set_limit(2_000);
    assert_eq!(quota.allowance(at(1_000)), QuotaAllowance::NothingUntil(at(2_500)));
    quota.set_limit(i64::MAX);
    assert_eq!(quota.allowance(at(1_000)), QuotaAllowance::Unlimited);
}
