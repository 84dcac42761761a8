#define _GNU_SOURCE
#include "CEtcdProfiler.h"

#if defined(__linux__)
#include <errno.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <unistd.h>

// Weak, because only the shipped server is linked with jemalloc.
__attribute__((weak)) int mallctl(const char *name, void *old, size_t *old_size, void *new, size_t new_size);

static bool is_on(const char *name) {
    bool value = false;
    size_t size = sizeof value;
    return mallctl && mallctl(name, &value, &size, NULL, 0) == 0 && value;
}

bool etcd_heap_can_sample(void) { return is_on("config.prof"); }

int etcd_heap_dump(void) {
    if (!is_on("opt.prof")) {
        errno = ENOENT;
        return -1;
    }
    int descriptor = memfd_create("heap", MFD_CLOEXEC);
    if (descriptor < 0) return -1;
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", descriptor);
    const char *name = path;
    if (mallctl("prof.dump", NULL, NULL, &name, sizeof name) == 0) return descriptor;
    close(descriptor);
    errno = EIO;
    return -1;
}

const char *etcd_executable_path(void) { return (const char *)getauxval(AT_EXECFN); }
#endif
