//! Settings of the balancer.

use std::time::Duration;

use super::super::declaration::{int, long, string};
use super::super::key::keys;
use super::super::values::BalanceMode;

keys! { BALANCE_KEYS =>
    /// How long a broker must be down before the balancer rebuilds its replicas on other brokers.
    MILENA_BALANCE_DEAD_BROKER_MS: Duration = long("milena.balance.dead.broker.ms")
        .default("900000").at_least(1000).at_run_time().unlisted();
    /// The balancer fills no disk beyond this percentage, and relieves those that exceed it by 5.
    MILENA_BALANCE_DISK_LIMIT_PERCENT: i32 = int("milena.balance.disk.limit.percent")
        .default("80").between(10, 100).at_run_time().unlisted();
    /// Whether the balancer moves replicas and leaders by itself (on), only reports its plan in
    /// health checks (advise), or does neither (off).
    MILENA_BALANCE_MODE: BalanceMode = string("milena.balance.mode").default("advise")
        .one_of(&["off", "advise", "on"]).at_run_time().unlisted();
    /// How long the balancer waits after a broker has restarted, in case the next one follows.
    MILENA_BALANCE_RESTART_WAIT_MS: Duration = long("milena.balance.restart.wait.ms")
        .default("300000").at_least(0).at_run_time().unlisted();
    /// The rate at which each broker copies replicas for the balancer, in addition to what
    /// producers write to them.
    MILENA_BALANCE_THROTTLE_BYTES_PER_SECOND: i64 = long("milena.balance.throttle.bytes.per.second")
        .default("52428800").at_least(1).at_run_time().unlisted();
}
