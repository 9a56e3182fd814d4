/* Included before each source file of Lua 5.1. It seeds the hash of number keys in large tables.
 *
 * Lua's own hash is fixed, so a script can choose keys that all collide once their table has grown.
 * That one assignment takes quadratic time, and nothing can interrupt it. Tables of up to 1,024 slots
 * keep Lua's hash: there it does no harm, and `pairs` keeps the order that it has in Redis.
 *
 * `hashnum` has the only `memcpy` of ltable.c, which copies the key's bits. That file defines
 * `ltable_c` as nothing, so the macro below becomes `COPY_IN_` there and `COPY_IN_ltable_c` elsewhere. */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static uint64_t hash_seed;

__attribute__((constructor)) static void draw_hash_seed(void) {
    if (getentropy(&hash_seed, sizeof hash_seed) != 0) hash_seed = (uintptr_t)&hash_seed;
}

static inline void copy_hash_bits(void *to, const void *number, int is_seeded) {
    uint64_t bits;
    memcpy(&bits, number, sizeof bits);
    for (int round = 0; is_seeded && round < 3; round++) {
        bits = (bits ^ hash_seed) * 0x9e3779b97f4a7c15u;
        bits ^= bits >> 32;
    }
    memcpy(to, &bits, sizeof bits);
}

#define COPY_IN_(to, from, len) copy_hash_bits(to, from, t->lsizenode > 10)
#define COPY_IN_ltable_c(to, from, len) __builtin_memcpy(to, from, len)
#define JOIN(a, b) a##b
#define COPY_IN(file) JOIN(COPY_IN_, file)
#undef memcpy
#define memcpy(to, from, len) COPY_IN(ltable_c)(to, from, len)
