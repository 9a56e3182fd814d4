/* `redis.call`: packs a command's words into one string, and gives that to the function in Rust.
 *
 * `mlua` takes an allocation and a dozen atomic instructions to lend one string to Rust, which is
 * more than most commands take. `src/script/words.rs` unpacks the string:
 *
 *     length (2 bytes, little-endian) | word | length | word | ...
 *
 * Packing ends at the first argument that does not fit, or is neither a string nor a whole number.
 * That one and all later ones are passed as they are. */
#include <string.h>

#include "lua.h"

/* Longer words are not worth their copies. */
#define PACKED_LEN_MAX 2048

#define HEAD_LEN 2

/* Redis writes whole numbers below this without an exponent. */
#define WORD_WHOLE_MAX 1e18

/* Calls upvalue 1 with: whether the first argument is upvalue 2, the packed words, and the rest. */
static int call_packed(lua_State *L) {
    int count = lua_gettop(L);
    int is_marked = lua_rawequal(L, 1, lua_upvalueindex(2));
    char packed[PACKED_LEN_MAX];
    size_t packed_len = 0;

    int index = 1 + is_marked;
    for (; index <= count; index++) {
        char digits[LUAI_MAXNUMBER2STR];
        const char *word = digits;
        size_t len;
        int type = lua_type(L, index);
        if (type == LUA_TSTRING) {
            word = lua_tolstring(L, index, &len);
        } else if (type == LUA_TNUMBER && is_whole_below(lua_tonumber(L, index), WORD_WHOLE_MAX)) {
            len = write_whole(digits, (long long)lua_tonumber(L, index));
        } else {
            break;
        }
        if (HEAD_LEN + len > sizeof packed - packed_len) break;
        packed[packed_len++] = (char)(len & 0xff);
        packed[packed_len++] = (char)(len >> 8);
        memcpy(packed + packed_len, word, len);
        packed_len += len;
    }

    /* Lua leaves a function in C 20 free places. */
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, index);
    lua_pushboolean(L, is_marked);
    lua_insert(L, index + 1);
    lua_pushlstring(L, packed, packed_len);
    lua_insert(L, index + 2);
    lua_call(L, lua_gettop(L) - index, 1);
    return 1;
}

/* packing(work, mark) returns `call_packed` for them. Only the prelude can call it. */
int new_packed_call(lua_State *L) {
    lua_pushcclosure(L, call_packed, 2);
    return 1;
}
