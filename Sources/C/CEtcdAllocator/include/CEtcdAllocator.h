#ifndef CETCDALLOCATOR_H
#define CETCDALLOCATOR_H

/// Has jemalloc give freed pages back to the system at once, and not within ten seconds. Does nothing with another allocator.
void etcd_keep_no_freed_pages(void);

#endif
