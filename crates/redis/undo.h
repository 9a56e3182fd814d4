/* Included by `lua.h` as part of `LUA_USER_H`. It lets `src/script/undo.lua` put tables and
 * upvalues back as they were, at a cost that depends only on what has changed (R96).
 *
 * A *saved* object has a bit that Lua's collector does not use. A write barrier clears that bit at
 * the object's first change, and lists its address. Nothing is ever read through a listed address,
 * so it may outlive its object.
 *
 * Lua's sources stay unchanged. Each of them defines its own name before it includes `lua.h`, so
 * each part below applies to the files that it names. */

/* This lies before the state's main thread. The list itself is a userdata that `undo.lua` keeps. */
typedef struct {
    size_t count; /* It goes on counting when the list is full. */
    size_t capacity;
    void **objects;
} Changes;

#undef LUAI_EXTRASPACE
#define LUAI_EXTRASPACE sizeof(Changes)
#define changes_of(L) ((Changes *)G(L)->mainthread - 1)
#undef luai_userstateopen
#define luai_userstateopen(L) (*changes_of(L) = (Changes){0})

void undo_note_argument(lua_State *L);
int undo_save_table(lua_State *L);
int undo_restore_table(lua_State *L);
int undo_save_upvalue(lua_State *L);
int undo_restore_upvalue(lua_State *L);
int undo_new_list(lua_State *L);
int undo_take_change(lua_State *L);

/* These two files have all writes to tables and upvalues that exist already. */
#if defined(lvm_c) || defined(lapi_c)

/* Lua's own headers need these types, which `lua.h` declares only after this file. */
typedef LUA_NUMBER lua_Number;
typedef struct lua_Debug lua_Debug;
typedef void (*lua_Hook)(lua_State *L, lua_Debug *ar);

#include "lgc.h"
#include "lmem.h"
#include "lstate.h"
#include "ltable.h"

#define SAVED_BIT 7

static inline void note_change(lua_State *L, GCObject *object) {
    if (!testbit(object->gch.marked, SAVED_BIT)) return;
    resetbit(object->gch.marked, SAVED_BIT);
    Changes *changes = changes_of(L);
    if (changes->count < changes->capacity) changes->objects[changes->count] = object;
    changes->count++;
}

/* A table is noted before the write, because one that runs out of memory leaves it half resized. */
#define luaH_set(L, table, key) (note_change(L, obj2gco(table)), luaH_set(L, table, key))
#define luaH_setnum(L, table, key) (note_change(L, obj2gco(table)), luaH_setnum(L, table, key))
#endif

/* Here the collector's barrier follows each assignment to an upvalue, and nothing else. */
#ifdef lvm_c
#undef luaC_barrier
#define luaC_barrier(L, upvalue, value)                        \
    {                                                          \
        note_change(L, obj2gco(upvalue));                      \
        if (valiswhite(value) && isblack(obj2gco(upvalue)))    \
            luaC_barrierf(L, obj2gco(upvalue), gcvalue(value)); \
    }
#endif

/* `setmetatable` changes its first argument. */
#ifdef lbaselib_c
#define lua_setmetatable(L, index) (undo_note_argument(L), lua_setmetatable(L, index))
#endif

/* The library `table` brings the functions below into a state, where `undo.lua` takes them out. */
#ifdef ltablib_c
#define add_function(L, name) (lua_pushcfunction(L, undo_##name), lua_setfield(L, -2, #name))
#define luaL_register(L, library, functions)                            \
    (luaL_register(L, library, functions), add_function(L, save_table), \
     add_function(L, restore_table), add_function(L, save_upvalue),     \
     add_function(L, restore_upvalue), add_function(L, new_list), add_function(L, take_change))
#endif

/* Only `undo.lua` calls these functions, so they do not check their arguments. */
#ifdef lapi_c
void undo_note_argument(lua_State *L) {
    if (ttistable(L->base)) note_change(L, gcvalue(L->base));
}

/* Returns a copy with the same layout, so that `pairs` and `#` give the same results. It has no
 * metatable, which could make it weak. */
static Table *copy_table(lua_State *L, const Table *table) {
    Table *copy = luaH_new(L, table->sizearray, 0);
    for (int index = 0; index < table->sizearray; index++) copy->array[index] = table->array[index];

    /* All tables without a hash part share one node, which the copy has now. */
    if (table->node != copy->node) {
        copy->node = luaM_newvector(L, sizenode(table), Node);
        copy->lsizenode = table->lsizenode;
        copy->lastfree = copy->node + (table->lastfree - table->node);
        for (int index = 0; index < sizenode(table); index++) {
            Node *node = gnode(copy, index);
            *node = *gnode(table, index);
            if (gnext(node)) gnext(node) = copy->node + (gnext(node) - table->node);
        }
    }
    copy->flags = 0;
    return copy;
}

/* save_table(table) returns its address, a copy, the bytes of each, and its metatable if any. */
int undo_save_table(lua_State *L) {
    Table *table = hvalue(L->base);
    Table *copy = copy_table(L, table);
    l_setbit(table->marked, SAVED_BIT);
    setpvalue(L->top++, table);
    sethvalue(L, L->top++, copy);
    size_t len = sizeof(Table) + table->sizearray * sizeof(TValue) + sizenode(table) * sizeof(Node);
    setnvalue(L->top++, (lua_Number)len);
    if (!table->metatable) return 3;
    sethvalue(L, L->top++, table->metatable);
    return 4;
}

#define EXCHANGE(type, left, right) \
    {                               \
        type was_left = left;       \
        left = right;               \
        right = was_left;           \
    }

/* restore_table(table, copy, metatable). The old contents move into a table that the collector frees. */
int undo_restore_table(lua_State *L) {
    Table *table = hvalue(L->base);
    Table *fresh = copy_table(L, hvalue(L->base + 1));
    EXCHANGE(TValue *, table->array, fresh->array);
    EXCHANGE(int, table->sizearray, fresh->sizearray);
    EXCHANGE(Node *, table->node, fresh->node);
    EXCHANGE(Node *, table->lastfree, fresh->lastfree);
    EXCHANGE(lu_byte, table->lsizenode, fresh->lsizenode);
    table->metatable = ttistable(L->base + 2) ? hvalue(L->base + 2) : NULL;
    table->flags = 0;
    if (isblack(obj2gco(table))) luaC_barrierback(L, table);
    l_setbit(table->marked, SAVED_BIT);
    return 0;
}

/* save_upvalue(value, number) returns the address and the value of a function's upvalue. It returns
 * nothing past the last one, and `false` unless the value is a function in Lua. */
int undo_save_upvalue(lua_State *L) {
    if (!isLfunction(L->base)) {
        setbvalue(L->top++, 0);
        return 1;
    }
    LClosure *function = &clvalue(L->base)->l;
    int number = (int)nvalue(L->base + 1);
    if (number > function->nupvalues) return 0;
    UpVal *upvalue = function->upvals[number - 1];
    l_setbit(upvalue->marked, SAVED_BIT);
    setpvalue(L->top++, upvalue);
    setobj2s(L, L->top++, upvalue->v);
    return 2;
}

/* restore_upvalue(function, number, value). */
int undo_restore_upvalue(lua_State *L) {
    UpVal *upvalue = clvalue(L->base)->l.upvals[(int)nvalue(L->base + 1) - 1];
    setobj(L, upvalue->v, L->base + 2);
    luaC_barrier(L, upvalue, L->base + 2);
    l_setbit(upvalue->marked, SAVED_BIT);
    return 0;
}

LUA_API void *(lua_newuserdata)(lua_State *L, size_t len);

/* new_list(capacity) replaces the list by an empty one, and returns that. It must be kept alive. */
int undo_new_list(lua_State *L) {
    size_t capacity = (size_t)nvalue(L->base);
    void **objects = lua_newuserdata(L, capacity * sizeof(void *));
    *changes_of(L) = (Changes){.capacity = capacity, .objects = objects};
    return 1;
}

/* take_change() takes an address off the list, or returns nothing if that is empty. If the list has
 * overflowed, it empties the list and returns `true`. */
int undo_take_change(lua_State *L) {
    Changes *changes = changes_of(L);
    if (changes->count == 0) return 0;
    if (changes->count > changes->capacity) {
        changes->count = 0;
        setbvalue(L->top++, 1);
    } else {
        setpvalue(L->top++, changes->objects[--changes->count]);
    }
    return 1;
}
#endif
