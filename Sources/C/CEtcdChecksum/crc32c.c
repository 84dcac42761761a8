#include "CEtcdChecksum.h"

#include <string.h>

/* The instructions are compiled in for this file's functions alone and used only when the processor has them, so the
   program runs on any machine of its architecture. */

#if defined(__x86_64__)

#include <nmmintrin.h>

#define WITH_CRC __attribute__((target("sse4.2")))
#define CRC_WORD(crc, word) ((uint32_t)_mm_crc32_u64((crc), (word)))
#define CRC_BYTE(crc, byte) _mm_crc32_u8((crc), (byte))

bool cchecksum_has_crc32c(void) { return __builtin_cpu_supports("sse4.2"); }

#elif defined(__aarch64__) && defined(__linux__)

#include <sys/auxv.h>

#ifndef HWCAP_CRC32
#define HWCAP_CRC32 (1 << 7)
#endif

#define WITH_CRC __attribute__((target("crc")))
#define CRC_WORD(crc, word) __builtin_arm_crc32cd((crc), (word))
#define CRC_BYTE(crc, byte) __builtin_arm_crc32cb((crc), (byte))

bool cchecksum_has_crc32c(void) { return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0; }

#else

#define WITH_CRC
#define CRC_WORD(crc, word) (crc)
#define CRC_BYTE(crc, byte) (crc)

bool cchecksum_has_crc32c(void) { return false; }

#endif

WITH_CRC uint32_t cchecksum_crc32c(uint32_t crc, const void *bytes, size_t count) {
    const unsigned char *next = bytes;
    uint32_t state = ~crc;
    while (count >= 8) {
        uint64_t word;
        memcpy(&word, next, sizeof word);
        state = CRC_WORD(state, word);
        next += 8;
        count -= 8;
    }
    while (count > 0) {
        state = CRC_BYTE(state, *next);
        next += 1;
        count -= 1;
    }
    return ~state;
}

/* One CRC instruction must wait for the one before, so a sector is cut into four lanes that run side by side. */
#define LANE 128

/* What each byte of a CRC's state becomes after a lane of zeros. */
static uint32_t after_lane[4][256];

void cchecksum_prepare_sectors(void) {
    static const unsigned char zeros[LANE];
    for (int place = 0; place < 4; place++) {
        for (uint32_t byte = 0; byte < 256; byte++) {
            after_lane[place][byte] = ~cchecksum_crc32c(~(byte << 8 * place), zeros, LANE);
        }
    }
}

static inline uint32_t past_lane(uint32_t state) {
    return after_lane[0][state & 0xff] ^ after_lane[1][state >> 8 & 0xff] ^ after_lane[2][state >> 16 & 0xff] ^
           after_lane[3][state >> 24];
}

WITH_CRC uint32_t cchecksum_crc32c_sector(const void *bytes) {
    typedef uint64_t __attribute__((aligned(1), may_alias)) word;
    const word *words = bytes;
    uint32_t first = ~0u, second = 0, third = 0, fourth = 0;
    for (int index = 0; index < LANE / 8; index++) {
        first = CRC_WORD(first, words[index]);
        second = CRC_WORD(second, words[index + LANE / 8]);
        third = CRC_WORD(third, words[index + 2 * LANE / 8]);
        fourth = CRC_WORD(fourth, words[index + 3 * LANE / 8]);
    }
    return ~(past_lane(past_lane(past_lane(first) ^ second) ^ third) ^ fourth);
}
