/* What Lua includes behind its own settings. */
#include "string_hash.h"
#include "undo.h"

/* Redis's scripts pass up to 8,000 values to a function in C. Here such a function needs a few more
 * places for its own work. The prelude keeps `unpack` to Redis's limit. */
#undef LUAI_MAXCSTACK
#define LUAI_MAXCSTACK 8100
