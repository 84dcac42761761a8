// Shows the thread sanitizer two hand-overs inside Swift's runtime. Scripts/soak links it in with --wrap for each of these names.

#include <stdbool.h>
#include <stdint.h>

void __tsan_acquire(void *address);
void __tsan_release(void *address);

#define SWIFT __attribute__((swiftcall))
#define HANDLE __attribute__((swift_context)) void *

// Synchronization.Mutex. The sanitizer sees the atomic operations of a lock that nobody waits for, since they are inlined. Once a
// thread waits, the lock changes hands in the standard library and the kernel, unseen, and all that it guards would be reported.
// The lock's word is at the address of its handle, so these calls order threads exactly as the inlined operations do, and no others.

SWIFT void __real_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(uint32_t thread, HANDLE handle);
SWIFT bool __real_$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF(HANDLE handle);
SWIFT void __real_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(HANDLE handle);

SWIFT void __wrap_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(uint32_t thread, HANDLE handle) {
    __real_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(thread, handle);
    __tsan_acquire(handle);
}

SWIFT bool __wrap_$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF(HANDLE handle) {
    bool isTaken = __real_$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF(handle);
    if (isTaken) __tsan_acquire(handle);
    return isTaken;
}

SWIFT void __wrap_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(HANDLE handle) {
    __tsan_release(handle);
    __real_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(handle);
}

// Continuations. Whoever resumes one releases its task, and the runtime acquires the task when it runs it again. But a task whose
// continuation was resumed before it waited just goes on, on the same thread, and acquires nothing. Only then does the runtime
// look at `resume` again, which is diverted through `acquire_task`.

#define ASYNC __attribute__((swiftasynccall))
#define CONTEXT __attribute__((swift_async_context)) struct context *

struct context;
typedef ASYNC void resumption(CONTEXT context);

// How every context of Swift's ABI begins.
struct context {
    struct context *parent;
    resumption *resume;
};

static _Thread_local resumption *diverted;

SWIFT void *swift_task_getCurrent(void);
ASYNC void __real_swift_continuation_await(struct context *context);

static ASYNC void acquire_task(CONTEXT context) {
    __tsan_acquire(swift_task_getCurrent());
    return diverted(context);
}

ASYNC void __wrap_swift_continuation_await(struct context *context) {
    diverted = context->resume;
    context->resume = acquire_task;
    return __real_swift_continuation_await(context);
}
