#pragma once

#include <stdint.h>

/// Has the system begin to write these bytes of a file to the disk, without waiting for them. A failure to write is left for
/// the next `fdatasync` to report.
void etcd_start_writing(int descriptor, int64_t offset, int64_t count);

/// Returns when the disk has been given all that was written to a file, or -1 with `errno`. Unlike `fdatasync` it neither
/// commits the file system's journal nor flushes the disk's cache.
int etcd_write_back(int descriptor);
