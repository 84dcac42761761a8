#include "CEtcdStaticLink.h"

#include <limits.h>

// The C library looks hosts and users up by libraries that /etc/nsswitch.conf names. In an executable that contains the C library
// they bring the machine's own version of it along, and the process crashes. So here none can be loaded: what is built in goes on,
// which is files and the DNS, and the others count as unavailable.
//
// These are the functions by which the C library loads them. They take the place of its own in a static executable; a dynamic one
// never calls them.
#if defined(__linux__) && defined(__GLIBC__)
#include <stddef.h>

void *__libc_dlopen_mode(const char *name, int mode);
void *__libc_dlsym(void *library, const char *name);
void *__libc_dlvsym(void *library, const char *name, const char *version);
int __libc_dlclose(void *library);

void *__libc_dlopen_mode(const char *name, int mode) {
    (void)name, (void)mode;
    return NULL;
}

void *__libc_dlsym(void *library, const char *name) {
    (void)library, (void)name;
    return NULL;
}

void *__libc_dlvsym(void *library, const char *name, const char *version) {
    (void)library, (void)name, (void)version;
    return NULL;
}

int __libc_dlclose(void *library) {
    (void)library;
    return 0;
}
#endif
