//! The sockets of clients and brokers, from tokio. With the feature `simulation`, which only tests
//! enable, sockets opened inside a simulated network belong to that network; all others are the
//! system's.

#[cfg(feature = "simulation")]
mod simulated;
#[cfg(not(feature = "simulation"))]
mod system;

#[cfg(feature = "simulation")]
pub use simulated::{
    OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, cut, listen, of_system, reconnect,
};
#[cfg(not(feature = "simulation"))]
pub use system::{OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, of_system};
