#include "CEtcdStaticLink.h"

#include <limits.h>

// The C library starts threads and processes with clone3, and falls back to clone only on ENOSYS. The seccomp profiles of Docker
// before 20.10.10 refuse clone3 with EPERM. Nothing here needs it, so in a static executable this takes the place of its wrapper.
#if defined(__linux__) && defined(__GLIBC__)
#include <errno.h>
#include <stddef.h>

int __clone3(void *arguments, size_t size, int (*body)(void *), void *argument);

int __clone3(void *arguments, size_t size, int (*body)(void *), void *argument) {
    (void)arguments, (void)size, (void)body, (void)argument;
    errno = ENOSYS;
    return -1;
}
#endif
