#pragma once

/// The arguments as the kernel gave them to the process, its name first, with a null pointer behind the last one. Null when
/// the C library has told none.
char *const *kernel_arguments(void);
