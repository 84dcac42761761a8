#pragma once

// Linux's notices of sockets, which Swift's own module of the C library leaves out.
#ifdef __linux__
#include <sys/epoll.h>

/// The next connection of a listener, as a descriptor that never waits and that no other program inherits.
int accept_connection(int listener);
#endif
