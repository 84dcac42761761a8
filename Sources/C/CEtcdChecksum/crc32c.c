#include "CEtcdChecksum.h"

#include <string.h>

/* The instructions are compiled in for this file's functions alone and used only when the processor has them, so the
   program runs on any machine of its architecture. */

#if defined(__x86_64__)

#include <immintrin.h>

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
#define CRC_WORD(crc, word) ((void)(word), (crc))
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

/* One CRC instruction must wait for the one before. But the CRC is linear: parts can be run from a state of zero, side by side,
   and the state before a part is carried past it by a table. */
#define LANE 128
#define SECTOR 512
/* The processor's own prefetching stops at the end of a page. */
#define AHEAD 4096

/* What each byte of a state becomes after some number of zeros. */
typedef uint32_t carry[4][256];
static carry past_lane, past_sector;

static inline uint32_t carried(carry table, uint32_t state) {
    return table[0][state & 0xff] ^ table[1][state >> 8 & 0xff] ^ table[2][state >> 16 & 0xff] ^ table[3][state >> 24];
}

typedef uint64_t __attribute__((aligned(1), may_alias)) word;

WITH_CRC static inline uint32_t lane(const unsigned char *bytes) {
    uint32_t state = 0;
    for (int index = 0; index < LANE / 8; index++) state = CRC_WORD(state, ((const word *)bytes)[index]);
    return state;
}

WITH_CRC static inline uint32_t sector_by_lanes(const unsigned char *bytes) {
    const word *words = (const word *)bytes;
    uint32_t first = 0, second = 0, third = 0, fourth = 0;
    for (int index = 0; index < LANE / 8; index++) {
        first = CRC_WORD(first, words[index]);
        second = CRC_WORD(second, words[index + LANE / 8]);
        third = CRC_WORD(third, words[index + 2 * LANE / 8]);
        fourth = CRC_WORD(fourth, words[index + 3 * LANE / 8]);
    }
    return carried(past_lane, carried(past_lane, carried(past_lane, first) ^ second) ^ third) ^ fourth;
}

#if defined(__x86_64__)

bool cchecksum_has_vectors(void) {
    return cchecksum_has_crc32c() && __builtin_cpu_supports("avx512f") && __builtin_cpu_supports("vpclmulqdq");
}

/* For each word of a sector, x to the power of the bits after it, modulo the polynomial; less 33, which the product of two
   reflected numbers of 64 and 32 bits gains. */
static uint64_t powers[SECTOR / 8] __attribute__((aligned(64)));

WITH_CRC static void prepare_vectors(void) {
    uint32_t power = 1u << 31;
    for (int bit = 0; bit < 33; bit++) power = power >> 31 ? (power ^ 0x82F63B78) << 1 | 1 : power << 1;
    for (int index = SECTOR / 8 - 1; index >= 0; index--) {
        powers[index] = power;
        power = CRC_WORD(power, 0);
    }
}

/* The words times their powers add up to 16 bytes that have the CRC of the sector. */
__attribute__((target("sse4.2,avx512f,pclmul,vpclmulqdq"))) static uint32_t sector_by_vectors(const unsigned char *bytes) {
    __m512i sum = _mm512_setzero_si512();
    for (int index = 0; index < SECTOR / 64; index++) {
        __m512i words = _mm512_loadu_si512(bytes + 64 * index), factors = _mm512_load_si512(powers + 8 * index);
        sum ^= _mm512_clmulepi64_epi128(words, factors, 0x00) ^ _mm512_clmulepi64_epi128(words, factors, 0x11);
    }
    __m256i half = _mm512_castsi512_si256(sum) ^ _mm512_extracti64x4_epi64(sum, 1);
    __m128i quarter = _mm256_castsi256_si128(half) ^ _mm256_extracti128_si256(half, 1);
    return CRC_WORD(CRC_WORD(0, quarter[0]), quarter[1]);
}

#else

bool cchecksum_has_vectors(void) { return false; }

static void prepare_vectors(void) {}

#define sector_by_vectors sector_by_lanes

#endif

/* The state after the sector at `bytes`, from a state of zero. `left` bytes will be read from there on. */
WITH_CRC static inline uint32_t sector(const unsigned char *bytes, size_t left, bool vectors) {
    if (left >= AHEAD + SECTOR) {
        for (int line = 0; line < SECTOR; line += 64) __builtin_prefetch(bytes + AHEAD + line);
    }
    return vectors ? sector_by_vectors(bytes) : sector_by_lanes(bytes);
}

/* The CRC of a sector of zeros: what the inversions at the start and the end add to that of any sector. */
static uint32_t of_zeros;

void cchecksum_prepare(void) {
    static const unsigned char zeros[SECTOR];
    for (int place = 0; place < 4; place++) {
        for (uint32_t byte = 0; byte < 256; byte++) {
            past_lane[place][byte] = ~cchecksum_crc32c(~(byte << 8 * place), zeros, LANE);
            past_sector[place][byte] = ~cchecksum_crc32c(~(byte << 8 * place), zeros, SECTOR);
        }
    }
    of_zeros = cchecksum_crc32c(0, zeros, SECTOR);
    prepare_vectors();
}

WITH_CRC uint32_t cchecksum_crc32c_in_parts(uint32_t crc, const void *bytes, size_t count, bool vectors) {
    const unsigned char *next = bytes;
    uint32_t state = ~crc;
    for (; count >= SECTOR; next += SECTOR, count -= SECTOR) state = carried(past_sector, state) ^ sector(next, count, vectors);
    for (; count >= LANE; next += LANE, count -= LANE) state = carried(past_lane, state) ^ lane(next);
    return cchecksum_crc32c(~state, next, count);
}

WITH_CRC void cchecksum_of_sectors(const void *bytes, size_t count, uint32_t *sums, bool vectors) {
    for (size_t index = 0; index < count; index++) {
        sums[index] = sector((const unsigned char *)bytes + index * SECTOR, (count - index) * SECTOR, vectors) ^ of_zeros;
    }
}

WITH_CRC size_t cchecksum_intact_sectors(const void *bytes, size_t count, const uint32_t *sums, bool vectors) {
    for (size_t index = 0; index < count; index++) {
        uint32_t state = sector((const unsigned char *)bytes + index * SECTOR, (count - index) * SECTOR, vectors);
        if ((state ^ of_zeros) != sums[index]) return index;
    }
    return count;
}
