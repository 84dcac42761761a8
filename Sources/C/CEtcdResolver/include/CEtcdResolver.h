#ifndef CRESOLVER_H
#define CRESOLVER_H

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

// Whether this executable contains the C library, and so cannot load the libraries that /etc/nsswitch.conf names.
bool resolver_is_static(void);

// A socket that does not block and is connected or connecting to `address`, or minus the error's number.
int resolver_connect(const struct addrinfo *address);

// These return the number of bytes, or minus the error's number.
long resolver_send(int descriptor, const unsigned char *bytes, size_t count);
long resolver_receive(int descriptor, unsigned char *bytes, size_t capacity);

// Whether such a number only says that the call is to be made again.
bool resolver_is_passing(int error);

// Runs `body` on a thread that nobody waits for, if the system has one.
bool resolver_detach(void *(*body)(void *), void *argument);

// Runs getent(1), and returns how many bytes it has printed within the timeout.
size_t resolver_getent(
    const char *services, const char *database, const char *key, int milliseconds, unsigned char *output, size_t capacity);

#endif
