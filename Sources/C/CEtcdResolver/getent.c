#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif

#include "CEtcdResolver.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>

#ifdef __linux__
// Returns the process that writes to `pipe`, or 0.
static pid_t start(char *const arguments[], int pipe) {
    posix_spawn_file_actions_t actions;
    if (posix_spawn_file_actions_init(&actions) != 0) return 0;
    pid_t process;
    bool is_started = posix_spawn_file_actions_adddup2(&actions, pipe, STDOUT_FILENO) == 0 &&
                      posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0) == 0 &&
#ifdef __GLIBC__
#if __GLIBC_PREREQ(2, 34)
                      // NIO leaves its sockets open in a child, where they would outlive the server.
                      posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1) == 0 &&
#endif
#endif
                      posix_spawn(&process, "/usr/bin/getent", &actions, NULL, arguments, environ) == 0;
    posix_spawn_file_actions_destroy(&actions);
    return is_started ? process : 0;
}

size_t resolver_getent(
    const char *services, const char *database, const char *key, int milliseconds, unsigned char *output, size_t capacity) {
    const char *arguments[] = {"getent", "-s", services, "--", database, key, NULL};
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) return 0;
    pid_t process = start((char *const *)arguments, ends[1]);
    close(ends[1]);
    size_t count = 0;
    bool has_ended = process == 0;
    while (!has_ended && count < capacity) {
        struct pollfd entry = {.fd = ends[0], .events = POLLIN};
        long result = poll(&entry, 1, milliseconds);
        if (result > 0) {
            result = read(ends[0], output + count, capacity - count);
            has_ended = result == 0;
        }
        if (result < 0 && errno == EINTR) continue;
        if (result <= 0) break;
        count += result;
    }
    if (!has_ended) kill(process, SIGKILL);
    close(ends[0]);
    while (process != 0 && waitpid(process, NULL, 0) < 0 && errno == EINTR) {}
    return count;
}
#else
size_t resolver_getent(
    const char *services, const char *database, const char *key, int milliseconds, unsigned char *output, size_t capacity) {
    return 0;
}
#endif
