#define _GNU_SOURCE
#include "mappings.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

/* A member has one mapping, and a few more while readers hold replaced files. A process may embed many members. */
#define GUARDED_LIMIT 256

static struct {
    _Atomic uintptr_t start;
    _Atomic size_t length;
} guarded[GUARDED_LIMIT];
static struct sigaction previous;
static uintptr_t page_size;

static void on_bus_error(int number, siginfo_t *information, void *context) {
    uintptr_t address = (uintptr_t)information->si_addr;
    int saved = errno;
    /* A signal that a process has sent has no address. */
    for (int ticket = 0; ticket < GUARDED_LIMIT && information->si_code > 0; ticket++) {
        uintptr_t start = guarded[ticket].start;
        if (start == 0 || address - start >= guarded[ticket].length) continue;
        void *page = (void *)(address & ~(page_size - 1));
        if (mmap(page, page_size, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) == MAP_FAILED) break;
        errno = saved;
        return;
    }
    if (previous.sa_handler == SIG_DFL || previous.sa_handler == SIG_IGN) {
        signal(number, SIG_DFL);
        raise(number);
    } else if (previous.sa_flags & SA_SIGINFO) {
        previous.sa_sigaction(number, information, context);
    } else {
        previous.sa_handler(number);
    }
}

static void install(void) {
    page_size = (uintptr_t)sysconf(_SC_PAGESIZE);
    struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    sigaction(SIGBUS, &action, &previous);
}

int etcd_guard_mapping(const void *start, size_t length) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, install);
    for (int ticket = 0; ticket < GUARDED_LIMIT; ticket++) {
        uintptr_t none = 0;
        if (!atomic_compare_exchange_strong(&guarded[ticket].start, &none, (uintptr_t)start)) continue;
        guarded[ticket].length = length;
        return ticket;
    }
    return -1;
}

void etcd_unguard_mapping(int ticket) {
    if (ticket < 0) return;
    guarded[ticket].length = 0;
    guarded[ticket].start = 0;
}
