#include "CEtcdResolver.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/socket.h>

#ifdef __linux__
#include <sys/auxv.h>

bool resolver_is_static(void) { return getauxval(AT_BASE) == 0; }

static int open_socket(int family, int type) { return socket(family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0); }
#else
bool resolver_is_static(void) { return false; }

static int open_socket(int family, int type) {
    int descriptor = socket(family, type, 0);
    if (descriptor < 0) return descriptor;
    fcntl(descriptor, F_SETFD, FD_CLOEXEC);
    fcntl(descriptor, F_SETFL, O_NONBLOCK);
    return descriptor;
}
#endif

int resolver_connect(const struct addrinfo *address) {
    int descriptor = open_socket(address->ai_family, address->ai_socktype);
    if (descriptor < 0) return -errno;
    if (connect(descriptor, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS) return descriptor;
    int error = errno;
    close(descriptor);
    return -error;
}

long resolver_send(int descriptor, const unsigned char *bytes, size_t count) {
    long sent = send(descriptor, bytes, count, MSG_NOSIGNAL);
    return sent < 0 ? -errno : sent;
}

long resolver_receive(int descriptor, unsigned char *bytes, size_t capacity) {
    long received = recv(descriptor, bytes, capacity, 0);
    return received < 0 ? -errno : received;
}

bool resolver_detach(void *(*body)(void *), void *argument) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, body, argument) != 0) return false;
    pthread_detach(thread);
    return true;
}

bool resolver_is_passing(int error) { return error == EAGAIN || error == EINTR; }
