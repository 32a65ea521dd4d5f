// Loaded into a node with LD_PRELOAD. While the file $SICK_DISK.fails exists, each sync of the node
// fails. While $SICK_DISK.hangs exists, it waits.
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int has_fault(const char *fault) {
    char path[4096];
    snprintf(path, sizeof path, "%s.%s", getenv("SICK_DISK"), fault);
    return access(path, F_OK) == 0;
}

static int sync_with(long call, int file) {
    while (has_fault("hangs")) {
        usleep(20000);
    }
    if (has_fault("fails")) {
        errno = EIO;
        return -1;
    }
    return syscall(call, file);
}

int fsync(int file) { return sync_with(SYS_fsync, file); }
int fdatasync(int file) { return sync_with(SYS_fdatasync, file); }
