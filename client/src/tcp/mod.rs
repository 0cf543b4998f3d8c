//! The sockets of clients and brokers, from tokio. In a debug build with the feature `simulation`,
//! sockets opened inside a simulated network belong to that network; all others are the system's.

#[cfg(all(feature = "simulation", debug_assertions))]
mod simulated;
#[cfg(not(all(feature = "simulation", debug_assertions)))]
mod system;

#[cfg(all(feature = "simulation", debug_assertions))]
pub use simulated::{OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, listen, of_system};
#[cfg(not(all(feature = "simulation", debug_assertions)))]
pub use system::{OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, listen, of_system};

#[cfg(feature = "simulation")]
pub use crate::simulation::{cut, reconnect};
