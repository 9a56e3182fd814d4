/* Included by `lua.h` as `LUA_USER_H`. It makes a string's hash depend on all of its bytes.
 *
 * Lua samples at most 32, so payloads that differ only in an id collide, and a script that reads
 * many of them takes quadratic time. */
#ifdef lstring_c
#include <stdint.h>
#include <string.h>

/* Strings up to this length are hashed byte by byte, as in Redis, so `pairs` has Redis's order.
 * For longer ones that would take far longer than copying them. */
#define BYTEWISE_LEN_MAX 128

static inline uint64_t add_word(uint64_t hash, const char *bytes) {
    uint64_t word;
    memcpy(&word, bytes, sizeof word);
    hash = (hash ^ word) * 0x9e3779b97f4a7c15u;
    return hash ^ hash >> 32;
}

/* Hashes at least eight bytes. The last word may overlap the one before it. */
static unsigned int hash_words(const char *bytes, size_t len) {
    uint64_t hash = len;
    for (size_t offset = 0; offset + 8 < len; offset += 8) hash = add_word(hash, bytes + offset);
    return (unsigned int)add_word(hash, bytes + len - 8);
}

/* The loops of lstring.c are told apart by their variables; any other would not compile. The one
 * over `l1` mixes every `step`-th of the `l` bytes of `str` into the hash `h`. */
#define for(...) for (LOOP_OVER_##__VA_ARGS__)
#define LOOP_OVER_i i
#define LOOP_OVER_o o
#define LOOP_OVER_l1 (l <= BYTEWISE_LEN_MAX ? (step = 1) : (h = hash_words(str, l))), l1
#endif
