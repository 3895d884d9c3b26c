// Put between a broker and libc (LD_PRELOAD): the process is killed after the sync with the number LAST_SYNC.
// Syncs count once the file ONCE_THERE exists.
#define _GNU_SOURCE
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_long syncs;

static int counted(long call, int file) {
    int counts = access(getenv("ONCE_THERE"), F_OK) == 0;
    int outcome = syscall(call, file);
    if (counts && ++syncs == atol(getenv("LAST_SYNC"))) kill(getpid(), SIGKILL);
    return outcome;
}

int fsync(int file) {
    return counted(SYS_fsync, file);
}

int fdatasync(int file) {
    return counted(SYS_fdatasync, file);
}
