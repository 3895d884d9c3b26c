// Preloaded into a broker (LD_PRELOAD): a host with 64 CPUs, whose transparent huge pages are set to `always`.
//
// Every anonymous mapping is advised to use huge pages. As on such a host, the program can still opt out afterwards.
#define _GNU_SOURCE
#include <errno.h>
#include <sched.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define CPUS 64

// The same function under glibc's own name. dlsym would allocate while the allocator is being initialized.
extern long __sysconf(int name);

long sysconf(int name) {
    return name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF ? CPUS : __sysconf(name);
}

int get_nprocs(void) {
    return CPUS;
}

int get_nprocs_conf(void) {
    return CPUS;
}

int sched_getaffinity(pid_t process, size_t bytes, cpu_set_t *set) {
    (void)process;
    memset(set, 0, bytes);
    for (int cpu = 0; cpu < CPUS; cpu++) CPU_SET_S(cpu, bytes, set);
    return 0;
}

int sched_getcpu(void) {
    return syscall(SYS_gettid) % CPUS;
}

void *mmap(void *address, size_t bytes, int protection, int flags, int file, off_t at) {
    void *mapped = (void *)syscall(SYS_mmap, address, bytes, protection, flags, file, at);
    int error = errno;
    if (mapped != MAP_FAILED && (flags & MAP_ANONYMOUS) && !(flags & MAP_STACK)) madvise(mapped, bytes, MADV_HUGEPAGE);
    errno = error;
    return mapped;
}

void *mmap64(void *address, size_t bytes, int protection, int flags, int file, off64_t at) {
    return mmap(address, bytes, protection, flags, file, at);
}
