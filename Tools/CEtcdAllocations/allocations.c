// Takes the place of the C library's functions, counts, and hands on. Only in programs that are linked to that library at run
// time: it has its own functions under these names, too.
#define _GNU_SOURCE
#include "CEtcdAllocations.h"

#include <errno.h>
#include <stdatomic.h>
#include <stddef.h>
#include <unistd.h>

extern void *__libc_malloc(size_t);
extern void *__libc_calloc(size_t, size_t);
extern void *__libc_realloc(void *, size_t);
extern void *__libc_memalign(size_t, size_t);

// Threads beyond these are not counted.
enum { most_threads = 256 };

struct counter {
    _Atomic pid_t thread;
    _Atomic uint64_t count;
    _Atomic uint64_t bytes;
};

static struct counter counters[most_threads];
static _Atomic int next_counter;
// In the initial block of the thread: other storage would be allocated when it is first touched.
static _Thread_local struct counter *own __attribute__((tls_model("initial-exec")));

static void note(size_t size) {
    if (!own) {
        int place = atomic_fetch_add(&next_counter, 1);
        if (place >= most_threads) return;
        own = &counters[place];
        atomic_store(&own->thread, gettid());
    }
    atomic_fetch_add_explicit(&own->count, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&own->bytes, size, memory_order_relaxed);
}

void *malloc(size_t size) {
    note(size);
    return __libc_malloc(size);
}

void *calloc(size_t count, size_t size) {
    note(count * size);
    return __libc_calloc(count, size);
}

void *realloc(void *old, size_t size) {
    note(size);
    return __libc_realloc(old, size);
}

void *memalign(size_t alignment, size_t size) {
    note(size);
    return __libc_memalign(alignment, size);
}

void *aligned_alloc(size_t alignment, size_t size) { return memalign(alignment, size); }

int posix_memalign(void **result, size_t alignment, size_t size) {
    void *memory = memalign(alignment, size);
    if (!memory) return ENOMEM;
    *result = memory;
    return 0;
}

int cetcd_count_allocations(struct cetcd_allocations *threads, int capacity) {
    int number = atomic_load(&next_counter);
    if (number > most_threads) number = most_threads;
    for (int place = 0; place < number && place < capacity; place++) {
        threads[place].thread = atomic_load(&counters[place].thread);
        threads[place].count = atomic_load_explicit(&counters[place].count, memory_order_relaxed);
        threads[place].bytes = atomic_load_explicit(&counters[place].bytes, memory_order_relaxed);
    }
    return number;
}
