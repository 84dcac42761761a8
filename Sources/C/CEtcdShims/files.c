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
    int result = sync_file_range(descriptor, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
    if (result == 0 || (errno != ENOSYS && errno != EPERM)) return result;
#endif
    // The call is unknown, or a sandbox refuses it.
    return fdatasync(descriptor);
}
