#include "CEtcdStaticLink.h"

// Dispatch gives each of its threads a niceness of its own choice, and the member's threads inherit it. That would undo `nice` and
// systemd's `Nice=`, and without privileges it puts a complaint between the lines of the log. So the linker sends all calls of
// `setpriority` here (`--wrap`), and a thread may only step back to the lowest priority.
#if defined(__linux__)
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

enum { lowest_priority = 19 };

int __wrap_setpriority(int which, id_t who, int niceness);

int __wrap_setpriority(int which, id_t who, int niceness) {
    return niceness < lowest_priority ? 0 : (int)syscall(SYS_setpriority, which, who, niceness);
}
#endif
