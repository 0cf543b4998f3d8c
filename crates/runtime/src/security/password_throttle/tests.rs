//! The throttle, in virtual time.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

const NAT: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

/// Advances the paused clock. Unlike `tokio::time::advance`, it stops at each timer on the way.
async fn advance_clock(by: Duration) {
    let _ = tokio::time::timeout(by, std::future::pending::<()>()).await;
}

fn throttle() -> Arc<PasswordThrottle> {
    Arc::new(PasswordThrottle::new(Duration::from_millis(100)))
}

/// An attempt with SCRAM, or with PLAIN if it has a password.
fn attempt<'a>(user: &'a str, client: &'a str, password: Option<&'a str>) -> PasswordAttempt<'a> {
    PasswordAttempt { user, client: client.as_bytes(), secret: password.map(str::as_bytes) }
}

fn try_now<'a>(
    throttle: &'a PasswordThrottle,
    from: IpAddr,
    attempt: PasswordAttempt<'_>,
) -> Option<PasswordPermit<'a>> {
    throttle.try_acquire(throttle.keys(from, attempt)).ok()
}

/// How many wrong passwords are checked without waiting, if they share no trait.
fn guess(throttle: &PasswordThrottle, from: IpAddr, users: impl Iterator<Item = u32>) -> usize {
    let is_checked = |(index, user): &(usize, u32)| {
        let (user, text) = (user.to_string(), index.to_string());
        try_now(throttle, from, attempt(&user, &text, Some(&text))).is_some()
    };
    users.enumerate().filter(is_checked).count()
}

/// Starts clients that keep failing. `client` returns the user, the client id and the password for
/// a client's index and the number of its attempt. Returns the count of checked passwords.
fn keep_failing(
    throttle: &Arc<PasswordThrottle>,
    count: usize,
    client: fn(usize, usize) -> (String, String, Option<String>),
) -> Arc<AtomicUsize> {
    let checks = Arc::new(AtomicUsize::new(0));
    for index in 0..count {
        let (throttle, checks) = (throttle.clone(), checks.clone());
        tokio::spawn(async move {
            for round in 0..usize::MAX {
                let (user, id, password) = client(index, round);
                let wrong = attempt(&user, &id, password.as_deref());
                if throttle.acquire(NAT, wrong).await.is_some() {
                    checks.fetch_add(1, Ordering::Relaxed);
                }
                advance_clock(Duration::from_millis(100)).await;
            }
        });
    }
    checks
}

/// The longest wait of a correct password in a minute, after the first minute.
async fn longest_wait(throttle: &PasswordThrottle, correct: PasswordAttempt<'_>) -> Duration {
    advance_clock(Duration::from_secs(60)).await;
    let (began_at, mut longest) = (Instant::now(), Duration::ZERO);
    while began_at.elapsed() < Duration::from_secs(60) {
        let sent_at = Instant::now();
        throttle.acquire(NAT, correct).await.expect("a permit").succeeded();
        longest = longest.max(sent_at.elapsed());
        advance_clock(Duration::from_millis(330)).await;
    }
    longest
}

#[tokio::test(start_paused = true)]
async fn guesses_slow_down_to_one_a_second_whatever_their_traits() {
    let throttle = throttle();
    let checks = keep_failing(&throttle, 50, |index, round| {
        let text = format!("{index}-{round}");
        ("app".into(), text.clone(), Some(text))
    });
    advance_clock(Duration::from_millis(60_500)).await;
    assert_eq!(checks.load(Ordering::Relaxed), 10 + 60);
}

#[tokio::test(start_paused = true)]
async fn an_outdated_password_does_not_delay_the_current_one() {
    let throttle = throttle();
    keep_failing(&throttle, 50, |_, _| ("app".into(), "curl".into(), Some("old".into())));
    let correct = attempt("app", "curl", Some("new"));
    assert_eq!(longest_wait(&throttle, correct).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn failing_scram_clients_do_not_delay_another_instance() {
    let throttle = throttle();
    keep_failing(&throttle, 20, |index, _| ("app".into(), format!("shop-{index}"), None));
    assert_eq!(longest_wait(&throttle, attempt("app", "shop-99", None)).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn scram_clients_that_number_their_ids_do_not_delay_another_application() {
    let throttle = throttle();
    keep_failing(&throttle, 20, |index, round| {
        ("app".into(), format!("producer-{index}-{round}"), None)
    });
    assert_eq!(longest_wait(&throttle, attempt("app", "billing", None)).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn many_outdated_users_do_not_delay_a_new_one() {
    let throttle = throttle();
    keep_failing(&throttle, 200, |index, _| (index.to_string(), "rdkafka".into(), None));
    assert_eq!(longest_wait(&throttle, attempt("new", "rdkafka", None)).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn scram_clients_with_the_same_id_take_turns() {
    let throttle = throttle();
    keep_failing(&throttle, 2, |_, _| ("app".into(), "rdkafka".into(), None));
    assert!(longest_wait(&throttle, attempt("app", "rdkafka", None)).await < MAX_WAIT);
}

#[tokio::test(start_paused = true)]
async fn parallel_attempts_count_before_they_fail() {
    let (throttle, admin) = (throttle(), attempt("admin", "", None));
    let permits: Vec<_> = (0..50).filter_map(|_| try_now(&throttle, NAT, admin)).collect();
    assert_eq!(permits.len(), 10);
    assert!(throttle.acquire(NAT, admin).await.is_none());
    permits.into_iter().for_each(PasswordPermit::succeeded);
    assert!(try_now(&throttle, NAT, admin).is_some());
}

#[tokio::test(start_paused = true)]
async fn guessing_locks_out_neither_other_addresses_nor_known_users() {
    let (throttle, alice) = (throttle(), attempt("alice", "", None));
    try_now(&throttle, NAT, alice).unwrap().succeeded();
    assert_eq!(guess(&throttle, NAT, std::iter::repeat_n(0, 50)), 10);
    assert_eq!(guess(&throttle, NAT, 1..1000), 90);
    assert!(try_now(&throttle, NAT, alice).is_some());
    assert_eq!(guess(&throttle, Ipv4Addr::new(10, 0, 0, 2).into(), 0..1), 1);
    advance_clock(Duration::from_secs(1)).await;
    assert_eq!(guess(&throttle, NAT, 1000..2000), 10);
}

#[tokio::test(start_paused = true)]
async fn an_ipv6_prefix_is_one_client() {
    let throttle = throttle();
    let from = |host: u32| format!("2001:db8::{host}").parse().unwrap();
    let guesses = (1..50).map(|host| guess(&throttle, from(host), 0..1));
    assert_eq!(guesses.sum::<usize>(), 6);
}

#[tokio::test(start_paused = true)]
async fn the_tables_are_bounded_and_empty_again() {
    let throttle = throttle();
    for host in 0..MAX_ENTRIES as u32 {
        assert_eq!(guess(&throttle, Ipv4Addr::from_bits(host).into(), 0..1), 1);
    }
    let sizes = || {
        let tables = throttle.tables.lock();
        (tables.buckets.len(), tables.suspected.len())
    };
    assert_eq!(sizes(), (MAX_ENTRIES, MAX_ENTRIES));
    tokio::time::advance(SUSPICION_TIME).await;
    guess(&throttle, NAT, 0..1);
    assert_eq!(sizes(), (2, 2));
}
