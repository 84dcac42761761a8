#ifndef CETCD_ALLOCATIONS_H
#define CETCD_ALLOCATIONS_H

#include <stdint.h>
#include <sys/types.h>

/// What one thread has allocated since it began.
struct cetcd_allocations {
    pid_t thread;
    uint64_t count;
    uint64_t bytes;
};

/// Copies what each thread has allocated, at most `capacity` of them, and returns how many there are.
int cetcd_count_allocations(struct cetcd_allocations *threads, int capacity);

#endif
