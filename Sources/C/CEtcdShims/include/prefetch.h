#pragma once

/// Has the processor fetch `address` into its cache without waiting for it, which Swift cannot say. No address can fault.
static inline void etcd_prefetch(const void *address) { __builtin_prefetch(address); }
