#include "CEtcdStaticLink.h"

#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

// Of Linux 6.1; older headers lack it.
#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25
#endif

extern const char __executable_start[], etext[];

// MADV_COLLAPSE itself would override an operator who has turned huge pages off.
static int are_huge_pages_allowed(void) {
    FILE *file = fopen("/sys/kernel/mm/transparent_hugepage/enabled", "re");
    if (!file) return 0;
    char line[64];
    int are_allowed = fgets(line, sizeof line, file) && !strstr(line, "[never]");
    fclose(file);
    return are_allowed;
}

static void *collapse(void *unused) {
    uintptr_t start = (uintptr_t)__executable_start;
    if (are_huge_pages_allowed()) madvise((void *)start, (uintptr_t)etext - start, MADV_COLLAPSE);
    return unused;
}

// They slow AMD's processors down, and others are not measured (decision 8).
static int do_huge_pages_pay(void) {
#ifdef __x86_64__
    return __builtin_cpu_is("intel");
#else
    return 0;
#endif
}

void etcd_map_code_in_huge_pages(void) {
    if (!do_huge_pages_pay()) return;
    pthread_t thread;
    if (pthread_create(&thread, NULL, collapse, NULL) == 0) pthread_detach(thread);
}
