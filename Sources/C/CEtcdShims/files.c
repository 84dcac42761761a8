#define _GNU_SOURCE
#include "files.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

void etcd_start_writing(int descriptor, int64_t offset, int64_t count) {
#ifdef __linux__
    (void)sync_file_range(descriptor, offset, count, SYNC_FILE_RANGE_WRITE);
#endif
}

int etcd_write_back(int descriptor) {
#ifdef __linux__
    unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
    if (sync_file_range(descriptor, 0, 0, flags) == 0) return 0;
    // A failed write is reported only once, and a network file system may give it any number, EPERM too. Without flags the
    // call does nothing, so it fails only where it is not available.
    int failure = errno;
    if (sync_file_range(descriptor, 0, 0, 0) == 0) {
        errno = failure;
        return -1;
    }
#endif
    // The call is unknown, or a sandbox refuses it.
    return fdatasync(descriptor);
}
