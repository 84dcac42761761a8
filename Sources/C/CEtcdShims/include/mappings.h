#pragma once

#include <stddef.h>

/// From now on, a page of this mapping that its file cannot supply reads as zeros instead of raising SIGBUS. Returns a
/// ticket for `etcd_unguard_mapping`, or -1 if too many mappings are guarded.
int etcd_guard_mapping(const void *start, size_t length);

/// To be called before the mapping is removed.
void etcd_unguard_mapping(int ticket);
