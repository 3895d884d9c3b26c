//! The throughput of a minimal server for producers that each wait for the answer to one small request.
//!
//! The server decodes, checks and indexes nothing. Each of its threads reads one request from each of its connections,
//! writes them to a file of its own with one direct write, syncs that, and answers. The files are written once before
//! the clock starts, so that a sync writes no metadata. Without a file the server only answers, which bounds every
//! broker on this machine. The producers are those of `produce`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::thread;

use super::{CORRELATION_AT, Options, Outcome, line, produce_to, said};

const BLOCK: usize = 4096;
/// Each file is written over and over.
const FILE_BYTES: usize = 64 << 20;
const O_DIRECT: i32 = if cfg!(target_arch = "aarch64") { 0x10000 } else { 0x4000 };

pub fn ceiling(options: &Options) -> Outcome<String> {
    let path = options.text("file", Some(""))?;
    let connections = options.number("connections", Some(1))?.max(1) as usize;
    let threads = options.number("threads", Some(2))?.max(1) as usize;
    let request_bytes = line(options, 0)?.frames[0].len();
    let file = |_| (!path.is_empty()).then(|| unnamed_file(&path)).transpose();
    let files = (0..threads).map(file).collect::<io::Result<Vec<_>>>().map_err(said(&path))?;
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
    let mut plain = File::create_new(path)?;
    let direct = File::options().write(true).custom_flags(O_DIRECT).open(path);
    fs::remove_file(path)?;
    plain.write_all(&vec![0; FILE_BYTES])?;
    plain.sync_all()?;
    Ok(direct.unwrap_or(plain))
}

fn serve(mut clients: Vec<TcpStream>, file: Option<File>, request_bytes: usize) -> io::Result<()> {
    clients.iter().try_for_each(|client| client.set_nodelay(true))?;
    let mut memory = vec![0; clients.len() * request_bytes + 2 * BLOCK];
    let start = memory.as_ptr().align_offset(BLOCK);
    let group = &mut memory[start..];
    let mut at = 0;
    while !clients.is_empty() {
        let mut filled = 0;
        clients.retain_mut(|client| {
            let is_open = client.read_exact(&mut group[filled..filled + request_bytes]).is_ok();
            filled += if is_open { request_bytes } else { 0 };
            is_open
        });
        if let Some(file) = &file {
            let blocks = &group[..filled.next_multiple_of(BLOCK)];
            at = if at + blocks.len() > FILE_BYTES { 0 } else { at };
            file.write_all_at(blocks, at as u64)?;
            file.sync_data()?;
            at += blocks.len();
        }
        for (client, request) in clients.iter_mut().zip(group.chunks(request_bytes)) {
            // Size, correlation id, and no topics.
            let mut response = [0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0];
            response[4..8].copy_from_slice(&request[CORRELATION_AT..CORRELATION_AT + 4]);
            client.write_all(&response)?;
        }
    }
    Ok(())
}
