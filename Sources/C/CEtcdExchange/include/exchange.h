#pragma once

/// Gives each of two paths the other's file or directory in one step, or returns -1 with `errno`.
int etcd_exchange(const char *first, const char *second);
