#define _GNU_SOURCE
#include "CEtcdProfiler.h"

#if defined(__linux__)
#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

// Each thread has a timer on its own processor clock, so a thread that waits in a system call gets no signal. The handler takes no
// lock and allocates nothing: it makes system calls and fills a slot that it has claimed.

/// Samples between two drains: a hundred busy threads, at a hundred samples and ten drains a second.
enum { slot_count = 1024 };
/// The stack is copied in blocks of this size, which divides every page size.
enum { block_size = 2048 };

enum { vacant, claimed, filled };

static struct slot {
    _Atomic int state;
    int thread, periods, depth;
    uintptr_t addresses[etcd_sample_depth];
} slots[slot_count];
static _Atomic unsigned next_slot;
static _Atomic uint64_t lost;

struct block {
    uintptr_t start;
    uintptr_t words[block_size / sizeof(uintptr_t)];
};

/// Code without frame pointers leaves anything in that register. So the kernel does the reading, and fails where we would crash.
static bool read_word(struct block *block, uintptr_t address, uintptr_t *word) {
    uintptr_t start = address & ~(uintptr_t)(block_size - 1);
    if (start != block->start) {
        struct iovec to = {block->words, block_size}, from = {(void *)start, block_size};
        if (syscall(SYS_process_vm_readv, (long)getpid(), &to, 1L, &from, 1L, 0L) != block_size) return false;
        block->start = start;
    }
    *word = block->words[(address - start) / sizeof(uintptr_t)];
    return true;
}

static int walk(const ucontext_t *context, uintptr_t *addresses) {
#if defined(__x86_64__)
    const greg_t *registers = context->uc_mcontext.gregs;
    uintptr_t instruction = registers[REG_RIP], frame = registers[REG_RBP], floor = registers[REG_RSP];
#elif defined(__aarch64__)
    uintptr_t instruction = context->uc_mcontext.pc, frame = context->uc_mcontext.regs[29], floor = context->uc_mcontext.sp;
#else
    uintptr_t instruction = 0, frame = 0, floor = 1;
#endif
    // The upper bits mark Swift's async frames, and sign return addresses on arm64.
    const uintptr_t address_bits = (uintptr_t)0xFFFFFFFFFFFF;
    // No frame is larger than a thread's usual stack.
    const uintptr_t largest_frame = 8 << 20;
    struct block block;
    block.start = 1;
    int depth = 0;
    addresses[depth++] = instruction;
    while (depth < etcd_sample_depth && frame >= floor && frame - floor < largest_frame && frame % sizeof frame == 0) {
        uintptr_t outer, caller;
        if (!read_word(&block, frame, &outer) || !read_word(&block, frame + sizeof frame, &caller) || caller == 0) break;
        // One byte before the return address is within the call.
        addresses[depth++] = (caller & address_bits) - 1;
        floor = frame + 2 * sizeof frame;
        frame = outer & address_bits;
    }
    return depth;
}

static void on_signal(int number, siginfo_t *information, void *context) {
    (void)number;
    if (information->si_code != SI_TIMER) return;
    int saved = errno, expected = vacant, periods = 1 + information->si_overrun;
    struct slot *slot = &slots[next_slot++ % slot_count];
    if (atomic_compare_exchange_strong(&slot->state, &expected, claimed)) {
        slot->thread = information->si_value.sival_int;
        slot->periods = periods;
        slot->depth = walk(context, slot->addresses);
        slot->state = filled;
    } else {
        lost += (uint64_t)periods;
    }
    errno = saved;
}

bool etcd_sampler_install(void) {
    struct sigaction present;
    if (sigaction(SIGPROF, NULL, &present) != 0) return false;
    if (present.sa_handler != SIG_DFL && present.sa_handler != SIG_IGN) return present.sa_sigaction == on_signal;
    struct sigaction action = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART};
    return sigaction(SIGPROF, &action, NULL) == 0;
}

int etcd_sampler_follow(int thread, long nanoseconds) {
    // The kernel's name for a thread's processor clock. The C library makes it only from a `pthread_t`.
    clockid_t clock = (clockid_t)(~(unsigned)thread << 3 | 6);
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGPROF, .sigev_value.sival_int = thread};
    event._sigev_un._tid = thread;
    int timer;
    if (syscall(SYS_timer_create, (long)clock, &event, &timer) != 0) return -1;
    struct itimerspec times = {.it_interval.tv_nsec = nanoseconds, .it_value.tv_nsec = nanoseconds};
    if (syscall(SYS_timer_settime, (long)timer, 0L, &times, NULL) == 0) return timer;
    int saved = errno;
    etcd_sampler_unfollow(timer);
    errno = saved;
    return -1;
}

void etcd_sampler_unfollow(int timer) { syscall(SYS_timer_delete, (long)timer); }

uint64_t etcd_sampler_drain(void (*take)(void *, int, int, const uintptr_t *, int), void *context) {
    for (struct slot *slot = slots; slot < slots + slot_count; slot++) {
        if (slot->state != filled) continue;
        take(context, slot->thread, slot->periods, slot->addresses, slot->depth);
        slot->state = vacant;
    }
    return atomic_exchange(&lost, 0);
}
#endif
