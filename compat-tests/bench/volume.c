// Preloaded into a broker (LD_PRELOAD): a model of a cloud volume. See volume.py.
//
// VOLUME_MODEL holds three numbers: bytes a second, operations a second, and microseconds per operation. Reads and
// writes share both limits, and are served in order. The kernel's counts for the calling thread tell what a call has
// read from the device or written, so cache hits and sockets are free. A write into the page cache is charged, but
// returns at once unless the volume is more than a second behind. A sync is one operation.
//
// The kernel counts a read for the thread that submits it. Read-ahead that a raw fadvise starts is therefore charged in
// full, but only at that thread's next call below, which then waits for all of it. Other threads see the pages earlier.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// A larger transfer counts as several operations, as on the common volumes.
#define OPERATION_BYTES (256 * 1024)
#define SECOND_NS 1000000000LL

static long long bytes_per_s, operations_per_s, latency_us;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
// When the work so far has used up each limit.
static int64_t bytes_paid_ns, operations_paid_ns;
static __thread struct rusage seen;

__attribute__((constructor)) static void begin(void) {
    const char *model = getenv("VOLUME_MODEL");
    if (!model || sscanf(model, "%lld %lld %lld", &bytes_per_s, &operations_per_s, &latency_us) != 3) abort();
    getrusage(RUSAGE_THREAD, &seen);
}

static int64_t later(int64_t one, int64_t other) {
    return one > other ? one : other;
}

static void serve(int64_t bytes, int is_buffered) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    int64_t now_ns = time.tv_sec * SECOND_NS + time.tv_nsec;
    // The kernel merges buffered writes into large operations.
    int64_t counted = is_buffered ? bytes : later(1, (bytes + OPERATION_BYTES - 1) / OPERATION_BYTES) * OPERATION_BYTES;
    pthread_mutex_lock(&lock);
    bytes_paid_ns = later(bytes_paid_ns, now_ns) + bytes * SECOND_NS / bytes_per_s;
    int64_t begin_ns = later(operations_paid_ns, now_ns);
    operations_paid_ns = begin_ns + counted * (SECOND_NS / operations_per_s) / OPERATION_BYTES;
    int64_t end_ns = later(bytes_paid_ns, begin_ns) + (is_buffered ? -SECOND_NS : latency_us * 1000);
    pthread_mutex_unlock(&lock);
    struct timespec end = {end_ns / SECOND_NS, end_ns % SECOND_NS};
    while (end_ns > now_ns && clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
}

// Charges what this thread has transferred since its last call. `file` is the one that was written, or -1.
static ssize_t charged(ssize_t outcome, int file) {
    int error = errno;
    struct rusage before = seen;
    getrusage(RUSAGE_THREAD, &seen);
    int64_t read = (seen.ru_inblock - before.ru_inblock) * 512, written = (seen.ru_oublock - before.ru_oublock) * 512;
    if (read > 0) serve(read, 0);
    if (written > 0) serve(written, file < 0 || !(fcntl(file, F_GETFL) & O_DIRECT));
    errno = error;
    return outcome;
}

ssize_t read(int file, void *buffer, size_t bytes) {
    return charged(syscall(SYS_read, file, buffer, bytes), -1);
}

ssize_t pread(int file, void *buffer, size_t bytes, off_t at) {
    return charged(syscall(SYS_pread64, file, buffer, bytes, at), -1);
}

ssize_t pread64(int file, void *buffer, size_t bytes, off64_t at) {
    return pread(file, buffer, bytes, at);
}

ssize_t sendfile(int socket, int file, off_t *at, size_t bytes) {
    return charged(syscall(SYS_sendfile, socket, file, at, bytes), -1);
}

ssize_t sendfile64(int socket, int file, off64_t *at, size_t bytes) {
    return sendfile(socket, file, at, bytes);
}

ssize_t write(int file, const void *buffer, size_t bytes) {
    return charged(syscall(SYS_write, file, buffer, bytes), file);
}

ssize_t pwrite(int file, const void *buffer, size_t bytes, off_t at) {
    return charged(syscall(SYS_pwrite64, file, buffer, bytes, at), file);
}

ssize_t pwrite64(int file, const void *buffer, size_t bytes, off64_t at) {
    return pwrite(file, buffer, bytes, at);
}

static int synced(long call, int file) {
    int outcome = (int)charged(syscall(call, file), -1), error = errno;
    serve(0, 0);
    errno = error;
    return outcome;
}

int fdatasync(int file) {
    return synced(SYS_fdatasync, file);
}

int fsync(int file) {
    return synced(SYS_fsync, file);
}
