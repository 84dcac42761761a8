#include "CEtcdAllocator.h"

#include <stdio.h>
#include <sys/types.h>

// Weak, because only the shipped server is linked with jemalloc.
__attribute__((weak)) int mallctl(const char *name, void *old, size_t *old_size, void *new, size_t new_size);

void etcd_keep_no_freed_pages(void) {
    unsigned arenas = 0;
    size_t size = sizeof arenas;
    if (!mallctl || mallctl("arenas.narenas", &arenas, &size, NULL, 0) != 0) return;
    ssize_t milliseconds = 0;
    // This is for arenas that are made later. Those that exist are told one by one.
    mallctl("arenas.dirty_decay_ms", NULL, NULL, &milliseconds, sizeof milliseconds);
    for (unsigned arena = 0; arena < arenas; arena++) {
        char name[48];
        snprintf(name, sizeof name, "arena.%u.dirty_decay_ms", arena);
        mallctl(name, NULL, NULL, &milliseconds, sizeof milliseconds);
    }
}
