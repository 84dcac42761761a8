#include "CEtcdStaticLink.h"

// With heap profiles on, jemalloc walks the stack once as it starts, to warm the unwinder up. In a static executable that is
// before the C library can find the unwinding tables, and the unwinder aborts. So the linker sends the calls here (`--wrap`), and
// until `main` is near, the stack counts as empty.
#if defined(__linux__)
#include <stdbool.h>
#include <unwind.h>

// Weak, because an executable that is linked without `--wrap` has no such name.
__attribute__((weak)) _Unwind_Reason_Code __real__Unwind_Backtrace(_Unwind_Trace_Fn visit, void *argument);
_Unwind_Reason_Code __wrap__Unwind_Backtrace(_Unwind_Trace_Fn visit, void *argument);

// Volatile, or the compiler runs the constructor itself.
static volatile bool has_tables;

__attribute__((constructor)) static void note_tables(void) { has_tables = true; }

_Unwind_Reason_Code __wrap__Unwind_Backtrace(_Unwind_Trace_Fn visit, void *argument) {
    return has_tables && __real__Unwind_Backtrace ? __real__Unwind_Backtrace(visit, argument) : _URC_END_OF_STACK;
}
#endif
