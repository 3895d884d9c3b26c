// Preloaded into a broker (LD_PRELOAD): disk I/O that hangs, and reads that fail. See sick_disk.py.
//
// SICK_DISK_CONTROL names a file with a `struct control`, which is read at each call. A fault applies to the files
// whose path starts with `prefix`. System calls that bypass libc, as those of rustix do, are not affected.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { HANG_WRITES = 1, HANG_READS = 2, FAIL_READS = 4, HANG_SYNCS = 8 };
enum { READ, READ_VECTOR, SENDFILE, WRITE, SYNC, CALLS };

struct control {
    int64_t faults;
    // How many calls of each kind have hung or failed.
    int64_t hits[CALLS];
    char prefix[496];
};

static struct control healthy;
static volatile struct control *control = &healthy;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("SICK_DISK_CONTROL");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *mapped = mmap(NULL, sizeof healthy, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped != MAP_FAILED) control = mapped;
    close(file);
}

static int applies(int fault, int call, int file) {
    if (!(control->faults & fault)) return 0;
    char link[64], path[1024];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path - 1);
    path[length < 0 ? 0 : length] = 0;
    const char *prefix = (const char *)control->prefix;
    if (strncmp(path, prefix, strlen(prefix)) != 0) return 0;
    __sync_fetch_and_add(&control->hits[call], 1);
    return 1;
}

static void hang(int fault, int call, int file) {
    if (!applies(fault, call, file)) return;
    while (control->faults & fault) usleep(10000);
}

static int read_fails(int call, int file) {
    hang(HANG_READS, call, file);
    if (!applies(FAIL_READS, call, file)) return 0;
    errno = EIO;
    return 1;
}

ssize_t read(int file, void *buffer, size_t bytes) {
    return read_fails(READ, file) ? -1 : syscall(SYS_read, file, buffer, bytes);
}

ssize_t pread(int file, void *buffer, size_t bytes, off_t at) {
    return read_fails(READ, file) ? -1 : syscall(SYS_pread64, file, buffer, bytes, at);
}

ssize_t pread64(int file, void *buffer, size_t bytes, off64_t at) {
    return pread(file, buffer, bytes, at);
}

// The kernel takes the position in two halves, and ignores the second on 64-bit machines.
ssize_t preadv(int file, const struct iovec *parts, int count, off_t at) {
    return read_fails(READ_VECTOR, file) ? -1 : syscall(SYS_preadv, file, parts, count, at, 0L);
}

ssize_t preadv64(int file, const struct iovec *parts, int count, off64_t at) {
    return preadv(file, parts, count, at);
}

ssize_t preadv2(int file, const struct iovec *parts, int count, off_t at, int flags) {
    return read_fails(READ_VECTOR, file) ? -1 : syscall(SYS_preadv2, file, parts, count, at, 0L, flags);
}

ssize_t preadv64v2(int file, const struct iovec *parts, int count, off64_t at, int flags) {
    return preadv2(file, parts, count, at, flags);
}

ssize_t sendfile(int socket, int file, off_t *at, size_t bytes) {
    return read_fails(SENDFILE, file) ? -1 : syscall(SYS_sendfile, socket, file, at, bytes);
}

ssize_t sendfile64(int socket, int file, off64_t *at, size_t bytes) {
    return sendfile(socket, file, at, bytes);
}

ssize_t write(int file, const void *buffer, size_t bytes) {
    hang(HANG_WRITES, WRITE, file);
    return syscall(SYS_write, file, buffer, bytes);
}

ssize_t pwrite(int file, const void *buffer, size_t bytes, off_t at) {
    hang(HANG_WRITES, WRITE, file);
    return syscall(SYS_pwrite64, file, buffer, bytes, at);
}

ssize_t pwrite64(int file, const void *buffer, size_t bytes, off64_t at) {
    return pwrite(file, buffer, bytes, at);
}

int fdatasync(int file) {
    hang(HANG_WRITES | HANG_SYNCS, SYNC, file);
    return syscall(SYS_fdatasync, file);
}

int fsync(int file) {
    hang(HANG_WRITES | HANG_SYNCS, SYNC, file);
    return syscall(SYS_fsync, file);
}
