#ifndef CCHECKSUM_H
#define CCHECKSUM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// Whether the processor has instructions for CRC-32C.
bool cchecksum_has_crc32c(void);

/// Continues the CRC-32C `crc` over `count` bytes with the processor's instructions, which it must have.
uint32_t cchecksum_crc32c(uint32_t crc, const void *bytes, size_t count);

/// Whether it also multiplies vectors of 64 bytes without carry, which is faster still. Only then may `vectors` be true below.
bool cchecksum_has_vectors(void);

/// To be called once before the functions below, on a processor that has the instructions.
void cchecksum_prepare(void);

/// The result of `cchecksum_crc32c`, several times as fast for many bytes.
uint32_t cchecksum_crc32c_in_parts(uint32_t crc, const void *bytes, size_t count, bool vectors);

/// Stores in `sums` the CRC-32C of each of `count` sectors of 512 bytes.
void cchecksum_of_sectors(const void *bytes, size_t count, uint32_t *sums, bool vectors);

/// How many of `count` sectors come before the first whose CRC-32C is not the one in `sums`.
size_t cchecksum_intact_sectors(const void *bytes, size_t count, const uint32_t *sums, bool vectors);

#endif
