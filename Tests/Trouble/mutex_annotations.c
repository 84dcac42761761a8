// Shows Swift's Synchronization.Mutex to the thread sanitizer. Scripts/soak links it in with --wrap for each of these names.
//
// The sanitizer sees the atomic operations of a lock that nobody waits for, since they are inlined. Once a thread waits, the lock
// changes hands in the standard library and the kernel, unseen, and all that it guards would be reported. The lock's word is at
// the address of its handle, so these calls order threads exactly as the inlined operations do, and no others.

#include <stdbool.h>
#include <stdint.h>

void __tsan_acquire(void *address);
void __tsan_release(void *address);

#define SWIFT __attribute__((swiftcall))
#define HANDLE __attribute__((swift_context)) void *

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
