//! A source behind a proxy that edits its responses.

use std::io::{self, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::spawn;

use milena_harness::process::cluster::Cluster;
use milena_harness::process::read_frame;

use super::fixture::start;

/// Changes a response, which begins with its length.
type Edit = Arc<dyn Fn(&mut Vec<u8>) + Send + Sync>;

fn forward_responses(mut broker: TcpStream, mut client: &TcpStream, edit: &Edit) -> io::Result<()> {
    loop {
        let body = read_frame(&mut broker)?;
        let mut frame = [&(body.len() as u32).to_be_bytes()[..], &body[..]].concat();
        edit(&mut frame);
        client.write_all(&frame)?;
    }
}

/// Starts a source that advertises a proxy. Returns it with the proxy's address.
pub fn start_behind_proxy(settings: &[&str], edit: Edit) -> (Cluster, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = listener.local_addr().unwrap().to_string();
    let advertised = format!("advertised.listeners=PLAINTEXT://{proxy}");
    let source = start(1, &[settings, &[advertised.as_str()]].concat());
    let address = source.address().to_owned();
    spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(broker) = TcpStream::connect(&address) else { return };
            let [mut from, mut to] = [&client, &broker].map(|it| it.try_clone().unwrap());
            spawn(move || (io::copy(&mut from, &mut to).ok(), to.shutdown(Shutdown::Both).ok()));
            let edit = Arc::clone(&edit);
            spawn(move || {
                let _closed = forward_responses(broker, &client, &edit);
                client.shutdown(Shutdown::Both).ok()
            });
        }
    });
    (source, proxy)
}
