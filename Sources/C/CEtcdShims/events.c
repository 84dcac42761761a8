#define _GNU_SOURCE
#include "events.h"

#ifdef __linux__
#include <sys/socket.h>

int accept_connection(int listener) { return accept4(listener, 0, 0, SOCK_NONBLOCK | SOCK_CLOEXEC); }
#endif
