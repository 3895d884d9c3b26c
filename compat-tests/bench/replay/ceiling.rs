//! The throughput of a minimal server for producers that each wait for the answer to one small request.
//!
//! The server decodes, checks and indexes nothing. Each of its threads reads one request from each of its connections,
//! appends them to a file of its own with one direct write, syncs that, and answers. The producers are those of
//! `produce`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::OpenOptionsExt;
use std::thread;

use super::{CORRELATION_AT, Options, Outcome, line, produce_to, said};

const BLOCK: usize = 4096;
const O_DIRECT: i32 = if cfg!(target_arch = "aarch64") { 0x10000 } else { 0x4000 };

pub fn ceiling(options: &Options) -> Outcome<String> {
    let (path, connections) = (options.text("file", None)?, options.number("connections", Some(1))?.max(1) as usize);
    let threads = options.number("threads", Some(2))?.max(1) as usize;
    let request_bytes = line(options, 0)?.frames[0].len();
    let files = (0..threads).map(|_| unnamed_file(&path)).collect::<io::Result<Vec<_>>>().map_err(said(&path))?;
    let listener = TcpListener::bind("127.0.0.1:0").map_err(said("listen"))?;
    let address = listener.local_addr().map_err(said("listen"))?.to_string();
    thread::spawn(move || {
        let mut accepted = listener.incoming().take(connections).flatten();
        for file in files {
            let clients = accepted.by_ref().take(connections.div_ceil(threads)).collect();
            // A failure closes the connections, which ends the run.
            thread::spawn(move || serve(clients, file, request_bytes).inspect_err(|error| eprintln!("{error}")));
        }
    });
    produce_to(&address, options)
}

fn unnamed_file(path: &str) -> io::Result<File> {
    let plain = File::create_new(path)?;
    let direct = File::options().write(true).custom_flags(O_DIRECT).open(path);
    fs::remove_file(path)?;
    Ok(direct.unwrap_or(plain))
}

fn serve(mut clients: Vec<TcpStream>, mut file: File, request_bytes: usize) -> io::Result<()> {
    clients.iter().try_for_each(|client| client.set_nodelay(true))?;
    let mut memory = vec![0; clients.len() * request_bytes + 2 * BLOCK];
    let start = memory.as_ptr().align_offset(BLOCK);
    let group = &mut memory[start..];
    while !clients.is_empty() {
        let mut filled = 0;
        clients.retain_mut(|client| {
            let is_open = client.read_exact(&mut group[filled..filled + request_bytes]).is_ok();
            filled += if is_open { request_bytes } else { 0 };
            is_open
        });
        file.write_all(&group[..filled.next_multiple_of(BLOCK)])?;
        file.sync_data()?;
        for (client, request) in clients.iter_mut().zip(group.chunks(request_bytes)) {
            // Size, correlation id, and no topics.
            let mut response = [0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0];
            response[4..8].copy_from_slice(&request[CORRELATION_AT..CORRELATION_AT + 4]);
            client.write_all(&response)?;
        }
    }
    Ok(())
}
