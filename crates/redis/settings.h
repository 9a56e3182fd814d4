/* What Lua includes behind its own settings. */
#include "numbers.h"
#include "string_hash.h"
#include "undo.h"

/* This needs Lua's own headers, which `undo.h` has included. */
#include "collector.h"

/* The library `math` brings `packed_call.c` into a state, where the prelude takes it out. */
#ifdef lmathlib_c
int new_packed_call(lua_State *L);
#define luaL_register(L, library, functions)                                    \
    (luaL_register(L, library, functions), lua_pushcfunction(L, new_packed_call), \
     lua_setfield(L, -2, "packing"))
#endif

/* Redis's scripts pass up to 8,000 values to a function in C. Here such a function needs a few more
 * places for its own work. The prelude keeps `unpack` to Redis's limit. */
#undef LUAI_MAXCSTACK
#define LUAI_MAXCSTACK 8100
