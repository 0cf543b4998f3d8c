//! The names and addresses of this machine.

use super::platform::local_addresses;

/// Returns the host name and all addresses except link-local ones.
pub fn local_hosts() -> Vec<String> {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let always = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let addresses = local_addresses().into_iter().map(|ip| ip.to_string());
    let mut hosts: Vec<String> = [name].into_iter().chain(always).chain(addresses).collect();
    hosts.sort();
    hosts.dedup();
    hosts
}
