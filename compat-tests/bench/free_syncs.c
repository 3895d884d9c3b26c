// Preloaded into a broker (LD_PRELOAD): syncs return at once, and nothing is durable. See stages.py.
#include <unistd.h>

int fdatasync(int file) {
    (void)file;
    return 0;
}

int fsync(int file) {
    return fdatasync(file);
}
