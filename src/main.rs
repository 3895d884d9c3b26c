//! The `ottla` binary: sets the global allocator and runs the library's command line.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    ottla::cli::main()
}
