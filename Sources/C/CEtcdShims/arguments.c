#include "arguments.h"

static char *const *arguments;

// The C library hands these to all that runs before `main`. Swift looks for them next to the environment, which is elsewhere
// once a preloaded library has set a variable, and in /proc, which may be missing.
__attribute__((constructor)) static void keep(int count, char **values) {
    (void)count;
    arguments = values;
}

char *const *kernel_arguments(void) { return arguments; }
