/* Included by `lua.h` as part of `LUA_USER_H`. It keeps Lua's API from starting a garbage
 * collection while the stacks have no room for a finalizer.
 *
 * `mlua` calls the API outside of protected calls. If a finalizer failed there, its error would jump
 * over Rust's frames and leave the state locked. Lua's instructions still collect at any depth. */
#ifdef lapi_c

/* More nested calls than any finalizer makes. */
#define FINALIZER_DEPTH_MAX 8

static inline int has_room_for_finalizer(const lua_State *L) {
    /* The list of calls doubles when it is full, and fails if it is then too long. */
    int has_calls_left = L->end_ci - L->ci > FINALIZER_DEPTH_MAX || 2 * L->size_ci <= LUAI_MAXCALLS;
    return has_calls_left && L->nCcalls + FINALIZER_DEPTH_MAX < LUAI_MAXCCALLS;
}

#undef luaC_checkGC
#define luaC_checkGC(L)                                                                      \
    {                                                                                        \
        if (G(L)->totalbytes >= G(L)->GCthreshold && has_room_for_finalizer(L)) luaC_step(L); \
    }
#endif
