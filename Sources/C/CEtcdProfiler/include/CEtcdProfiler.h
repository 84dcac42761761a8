#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

// Samples of the processor (sampler.c). All of these are for one thread at a time.

/// The frames that a sample has at most; the outermost ones of a deeper stack are left out.
enum { etcd_sample_depth = 64 };

/// Installs the handler of SIGPROF, which stays: a late signal would else end the process. False if the program has another one.
bool etcd_sampler_install(void);

/// Samples `thread` each time that it has used `nanoseconds` of processor time. Returns the timer, or -1 with `errno`.
int etcd_sampler_follow(int thread, long nanoseconds);

void etcd_sampler_unfollow(int timer);

/// Hands over the samples since the last call. `addresses` begin with the interrupted instruction; `periods` is how many the
/// sample stands for. Returns the periods for which there was no room.
uint64_t etcd_sampler_drain(
    void (*take)(void *context, int thread, int periods, const uintptr_t *addresses, int depth), void *context);

// The heap (heap.c).

/// Whether the allocator is a jemalloc that can sample.
bool etcd_heap_can_sample(void);

/// Has jemalloc write its samples to a file in memory. Returns its descriptor, or -1 with `errno`, which is ENOENT if it takes none.
int etcd_heap_dump(void);

/// The path by which the process was executed. Executing `/proc/self/exe` instead would rename the process to `exe`.
const char *etcd_executable_path(void);

// Names (symbols.c).

/// Calls `found` for each of the ascending `addresses` that lies in a function with a symbol, and before that, with `is_file`, for
/// each that lies in a loaded file.
void etcd_name_addresses(
    const uintptr_t *addresses, size_t count, void (*found)(void *context, size_t index, const char *name, bool is_file),
    void *context);

/// The Swift name behind a symbol, to be freed; null if it is none.
char *etcd_demangle(const char *symbol);
