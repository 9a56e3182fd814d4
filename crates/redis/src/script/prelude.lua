-- Runs once in each new Lua state, before any script. It wraps the functions of Lua that could break a limit, and moves all
-- globals behind a table that cannot be changed. `limits.rs` says how the limits are kept.
local host = ...
local error, pcall, rawget, rawset, select, tonumber, type = error, pcall, rawget, rawset, select, tonumber, type
local collectgarbage, gcinfo, load, newproxy, tostring, unpack = collectgarbage, gcinfo, load, newproxy, tostring, unpack
local concat, foreach, foreachi, insert, remove, sort = table.concat, table.foreach, table.foreachi, table.insert, table.remove, table.sort
local modf, match, sub = math.modf, string.match, string.sub
local packing = math.packing
math.packing = nil
local real = _G
local base = {}
for _, name in ipairs({"assert", "gcinfo", "getmetatable", "ipairs", "next", "pairs", "rawequal", "rawget", "rawset", "select",
        "setmetatable", "tonumber", "tostring", "type", "_VERSION"}) do
    base[name] = real[name]
end

-- A collection runs to its end at once, whenever the heap has doubled. It finalizes an object that nobody holds, and so
-- tells the host.
collectgarbage("setstepmul", 0)
local template, watched = newproxy(true), setmetatable({}, {__mode = "v"})
local function watch()
    if not watched[1] then
        watched[1] = newproxy(template)
    end
    -- A copy that stays on the stack would keep it alive.
    local _, _, _, _, _, _, _, _ = nil
end
getmetatable(template).__gc = function()
    watch()
    host.after_collection()
end
watch()

-- Settings of the collector would hold for later scripts, too.
function base.collectgarbage(option, ...)
    local is_work = option == nil or option == "collect" or option == "count" or option == "step"
    if not is_work then
        return 0
    end
    return collectgarbage(option, ...)
end

-- Returns the value of an error. If the stack has overflowed, the finalizer may have been what failed.
local function catch(cause)
    watch()
    return host.catch(cause)
end

local function caught(is_done, ...)
    if is_done then
        return true, ...
    end
    return false, catch((...))
end
function base.pcall(...)
    return caught(pcall(...))
end

-- Lua calls a handler where the error is raised. That may be in a hook or a finalizer, where no instructions are counted.
-- So it is called afterwards. As in Lua, it gets its own errors too, up to the depth of C's stack.
local function handled(handler, is_done, ...)
    if is_done then
        return true, ...
    end
    local cause = ...
    for _ = 1, 200 do
        is_done, cause = pcall(handler, catch(cause))
        if is_done then
            return false, cause
        end
    end
    return false, "error in error handling"
end
function base.xpcall(work, handler)
    return handled(handler, pcall(work))
end

-- An error reply that a script raises is its reply. The host carries what is no short text, so that it passes through
-- functions in Rust unchanged.
function base.error(cause, level)
    if type(cause) == "table" and type(cause.err) == "string" then
        host.raise(cause.err)
    end
    level = level or 1
    if type(cause) == "string" and #cause < 1000 then
        error(cause, level == 0 and 0 or level + 1)
    end
    host.throw((select(2, pcall(error, cause, level == 0 and 0 or level + 2))))
end

-- Returns a function whose errors name the script's line and not one of this file.
local function finish(is_done, ...)
    if is_done then
        return ...
    end
    host.relocate((...))
end
local function relocating(work)
    return function(...) return finish(pcall(work, ...)) end
end

-- Some sources take quadratic time, so the compiler gets them in pieces.
local function compile(text, name)
    -- Lua does not check compiled code well enough: it could reach all memory of the server.
    if sub(text, 1, 1) == "\27" then
        return nil, "compiled code cannot be loaded"
    end
    local at = 1
    local compiled, cause = load(function()
        host.check()
        at = at + 512
        return sub(text, at - 512, at - 1)
    end, name)
    if compiled then
        return compiled
    end
    return nil, catch(cause)
end
local loadstring = loadstring
base.loadstring = relocating(function(...)
    local text, name = ...
    local function is_text(value) return type(value) == "string" or type(value) == "number" end
    if not is_text(text) or not (name == nil or is_text(name)) then
        -- This raises the error.
        loadstring(...)
    end
    -- Lua cuts the name at a zero byte, and would not keep the shorter one alive while it reads.
    return compile(text, match(name or text, "^%Z*"))
end)

base.load = relocating(function(...)
    local read, name = ...
    if type(read) ~= "function" then
        -- This raises the error.
        load(...)
    end
    local pieces = {}
    local is_done, cause = pcall(function()
        for piece in read do
            if piece == "" then break end
            if type(piece) ~= "string" and type(piece) ~= "number" then
                error("reader function must return a string", 0)
            end
            pieces[#pieces + 1] = piece
        end
    end)
    if not is_done then
        return nil, catch(cause)
    end
    return compile(concat(pieces), match(name or "=(load)", "^%Z*"))
end)

-- Each coroutine counts its own instructions, so the limits are checked whenever another one takes over.
local create, resume, yield = coroutine.create, coroutine.resume, coroutine.yield
local function switched(...)
    host.switch()
    return ...
end
local function resumed(thread, ...)
    return switched(resume(thread, switched(...)))
end
local function forwarded(is_done, ...)
    if not is_done then
        error((...), 0)
    end
    return ...
end
coroutine.resume = relocating(function(...) return caught(resumed(...)) end)
coroutine.wrap = relocating(function(work)
    local thread = create(work)
    return function(...) return forwarded(resumed(thread, ...)) end
end)
function coroutine.yield(...)
    return switched(yield(...))
end

-- Returns an argument as C's `int`, or nothing if it is no number.
local function int(value)
    local number = tonumber(value)
    if number then
        number = (modf(number) + 2^31) % 2^32 - 2^31
        return number == number and number or 0
    end
end

-- Redis's stack has 8,000 places for arguments and results. The original crashes if their number is no `int`.
local any_unpack = relocating(function(...)
    local list, first, last = ...
    if type(list) == "table" then
        first, last = first == nil and 1 or int(first), last == nil and #list or int(last)
        if first and last then
            if first <= last and last - first + select("#", ...) >= 8000 then
                error("too many results to unpack")
            end
            return unpack(list, first, last)
        end
    end
    return unpack(...)
end)
function base.unpack(...)
    local list, first, last = ...
    if first == nil and last == nil and type(list) == "table" and #list < 8000 then
        return unpack(list)
    end
    return any_unpack(...)
end

-- A table of 31 items can have a length of 2^30. If more items are to move than the heap can hold, instructions move them.
local function are_mostly_holes(count)
    return count > gcinfo() * 1024 / 16
end

local any_insert = relocating(function(...)
    local list, at, item = ...
    at = select("#", ...) == 3 and type(list) == "table" and int(at)
    if not at then
        return insert(...)
    elseif not are_mostly_holes(#list - at) then
        return insert(list, at, item)
    end
    for index = #list, at, -1 do
        rawset(list, index + 1, rawget(list, index))
    end
    rawset(list, at, item)
end)
function table.insert(...)
    if select("#", ...) == 2 and type((...)) == "table" then
        return insert(...)
    end
    return any_insert(...)
end

local any_remove = relocating(function(...)
    local list, at = ...
    at = type(list) == "table" and int(at)
    if not at then
        return remove(...)
    elseif at < 1 or not are_mostly_holes(#list - at) then
        return remove(list, at)
    end
    local item, last = rawget(list, at), #list
    for index = at, last - 1 do
        rawset(list, index, rawget(list, index + 1))
    end
    rawset(list, last, nil)
    return item
end)
function table.remove(...)
    local list, at = ...
    if type(list) == "table" and (at == nil or at == 1 and #list < 1000) then
        return remove(list, at)
    end
    return any_remove(...)
end

-- A function in C that calls another executes no instruction, so one is put between them.
local function counted(work)
    if type(work) == "function" and not host.is_lua(work) then
        return function(...) return work(...) end
    end
    return work
end
local function is_less(left, right)
    return left < right
end
table.sort = relocating(function(...)
    local list, order = ...
    if type(list) ~= "table" then
        return sort(...)
    end
    return sort(list, order == nil and is_less or counted(order))
end)
table.foreach = relocating(function(list, work) return foreach(list, counted(work)) end)
table.foreachi = relocating(function(list, work) return foreachi(list, counted(work)) end)

-- C's generator is shared by all threads, so a script that runs again would draw other numbers. The originals check the arguments.
local random, randomseed, floor = math.random, math.randomseed, math.floor
-- Whether the generator or the clock has been used since a library began to run.
local has_varied = false
local clock = host.os.clock
function host.os.clock()
    has_varied = true
    return clock()
end
math.random = relocating(function(...)
    has_varied = true
    random(...)
    local low, high = ...
    if low == nil then
        return host.random()
    elseif high == nil then
        low, high = 1, low
    end
    low = modf(low)
    return floor(host.random() * (modf(high) - low + 1)) + low
end)
math.randomseed = relocating(function(...)
    has_varied = true
    randomseed(...)
    host.seed((modf((...))))
end)

string.dump = nil
getmetatable("").__metatable = false

local function locked()
    error("Attempt to modify a readonly table", 2)
end

-- The tables that scripts share. They are empty, unless a script goes around their lock.
local globals = {}
local shared = {globals}
-- The tables and functions that scripts find in a new state.
local is_builtin = {}
local function add_builtins(library)
    for _, value in next, library do
        is_builtin[value] = true
    end
end
local function read_only(library)
    add_builtins(library)
    shared[#shared + 1] = setmetatable({}, {__index = library, __newindex = locked, __metatable = false})
    return shared[#shared]
end
for _, name in ipairs({"coroutine", "math", "string", "table"}) do
    base[name] = read_only(real[name])
end
for _, name in ipairs({"bit", "cjson", "cmsgpack", "os", "redis", "struct"}) do
    base[name] = read_only(host[name])
end
-- Valkey's name for it.
base.server = base.redis
base._G = globals
add_builtins(base)
add_builtins({(ipairs({})), (pairs({}))})

-- The globals are a new table, which is quicker to search for leftovers than one that has been emptied.
local pairs, setfenv = pairs, setfenv
setfenv(0, globals)
setfenv(1, globals)
for name in pairs(real) do real[name] = nil end
base.setmetatable(base, {
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
})
base.setmetatable(globals, {__index = base, __newindex = locked, __metatable = false})

-- A library that registers its functions has no `redis.call`, and so no `redis.pcall`.
local redis, protected = host.redis, host.protected
local redis_call = packing(host.call, protected)
function redis.pcall(...)
    return redis.call(protected, ...)
end
is_builtin[redis.pcall] = true

-- Runs a script. For the host, each of these assignments would be a protected call.
local function run(script, keys, arguments)
    redis.call, base.KEYS, base.ARGV = redis_call, keys, arguments
    return pcall(script)
end

local FLAGS = {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}
local next, lower = next, string.lower
local function refuse(text)
    host.raise("ERR " .. text)
end

-- Returns the given flags in Redis's order.
local function known_flags(given)
    local flags, is_given = {}, {}
    for index = 1, #given do
        if type(given[index]) ~= "string" then refuse("unknown flag given") end
        is_given[lower(given[index])] = true
    end
    for index = 1, #FLAGS do
        if is_given[FLAGS[index]] then
            flags[#flags + 1], is_given[FLAGS[index]] = FLAGS[index], nil
        end
    end
    if next(is_given) then refuse("unknown flag given") end
    return flags
end

-- Returns the function that the named arguments of `redis.register_function` describe.
local ARGUMENT_TYPES = {function_name = "string", description = "string", callback = "function", flags = "table"}
local function named_function(given)
    if type(given) ~= "table" then
        refuse("calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).")
    end
    for key, value in next, given do
        local wanted = ARGUMENT_TYPES[key]
        if type(key) ~= "string" then
            refuse("named argument key given to redis.register_function is not a string")
        elseif not wanted then
            refuse("unknown argument given to redis.register_function")
        elseif key == "flags" and type(value) ~= wanted then
            refuse("flags argument to redis.register_function must be a table representing function flags")
        elseif type(value) ~= wanted then
            refuse(key .. " argument given to redis.register_function must be a " .. wanted)
        end
    end
    if not given.function_name then refuse("redis.register_function must get a function name argument") end
    if not given.callback then refuse("redis.register_function must get a callback argument") end
    return {name = given.function_name, callback = given.callback, description = given.description, flags = known_flags(given.flags or {})}
end

local function described_function(...)
    local name, callback = ...
    if select("#", ...) == 1 then
        return named_function(name)
    elseif select("#", ...) ~= 2 then
        refuse("wrong number of arguments to redis.register_function")
    elseif type(name) ~= "string" then
        refuse("first argument to redis.register_function must be a string")
    elseif type(callback) ~= "function" then
        refuse("second argument to redis.register_function must be a function")
    end
    return {name = name, callback = callback, flags = {}}
end

-- A library's top level does not depend on its caller, so it has neither commands nor permissions.
local acl_check_cmd = redis.acl_check_cmd
local function run_library(library, register_function)
    redis.acl_check_cmd = nil
    redis.register_function, redis.call, base.KEYS, base.ARGV = register_function, nil, nil, nil
    local is_done, cause = pcall(library)
    redis.register_function, redis.acl_check_cmd = nil, acl_check_cmd
    return is_done, cause
end

-- Runs a library. Returns its functions in a list, which also has them by their names in small letters.
local function register(library)
    local functions = {}
    local is_done, cause = run_library(library, function(...)
        local new = described_function(...)
        if not match(new.name, "^[%w_]+$") then
            refuse("Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
        elseif functions[lower(new.name)] then
            refuse("Function already exists in the library")
        end
        functions[#functions + 1], functions[lower(new.name)] = new, new
    end)
    return is_done, is_done and functions or cause
end

-- Runs a library, and returns its functions by their names in small letters. They were checked when it was loaded.
local function new_callbacks(library)
    local callbacks, is_running = {}, true
    has_varied = false
    local is_done, cause = run_library(library, function(given, callback)
        if callback == nil then
            given, callback = given.function_name, given.callback
        end
        if is_running then
            -- The library may have caught the refusal of a second function with this name.
            local name = lower(given)
            callbacks[name] = callbacks[name] or callback
        end
    end)
    -- The library may have kept the function that registers.
    is_running = false
    return is_done, is_done and callbacks or cause
end

-- Returns whether the library that has just run has done more than set its own variables.
local function has_side_effects()
    for index = 1, #shared do
        if next(shared[index]) ~= nil then
            return true
        end
    end
    return has_varied or host.has_settings()
end

-- What is known of each compiled library that has been called:
--
--   callbacks   its functions
--   saved       its variables as they were before any call. Without them it must run again
--   len         about their bytes
--   version     the version of Redis that it may have read
--   runs_anew   whether its variables cannot be saved
--
-- The entry `last` is that of the library that was called last. Only its variables can have changed.
local known_libraries = base.setmetatable({last = {}}, {__mode = "k"})
local save, restore = host.save, host.restore

-- The bytes of all saved variables, or more if the collector has freed some.
local saved_len = 0

-- Undoes the last call's changes, and returns `saved_len`. That waits until now, because the call's reply may be one of the
-- library's tables.
local function undo_last_call()
    local known = known_libraries.last
    local saved = known.saved
    -- If the time or the memory ends meanwhile, the library runs again.
    known.saved = nil
    if restore(saved) then
        known.saved = saved
    end
    return saved_len
end

-- Makes room for `len` bytes of variables. If they do not fit beside the other libraries', those must run again.
local function make_room(len, len_max)
    saved_len = len
    for key, known in next, known_libraries do
        if key ~= "last" and known.saved then
            saved_len = saved_len + known.len
        end
    end
    if saved_len > len_max then
        for _, known in next, known_libraries do
            known.saved, known.callbacks = nil, nil
        end
        saved_len = len
    end
end

-- Saves the variables of the library that has just run, or notes that they cannot be saved.
local function keep(known, callbacks)
    if has_side_effects() then
        known.runs_anew = true
        return
    end
    local len_max = host.saved_len_max()
    local is_done, saved, len = pcall(save, callbacks, is_builtin, len_max)
    if is_done and saved then
        make_room(len, len_max)
        known.callbacks, known.len, known.saved = callbacks, len, saved
    else
        -- The copies must not take the call's memory.
        collectgarbage()
        known.runs_anew = true
    end
end

-- Returns a library's functions, with its variables as its own code has left them.
local function fresh_callbacks(library, known)
    if known.saved and known.version == redis.REDIS_VERSION then
        base.KEYS, base.ARGV = nil, nil
        return true, known.callbacks
    end
    known.saved, known.callbacks, known.version = nil, nil, redis.REDIS_VERSION
    local is_done, callbacks = new_callbacks(library)
    if is_done and not known.runs_anew then
        keep(known, callbacks)
    end
    return is_done, callbacks
end

-- Calls a library's function. The library's variables never carry anything from one call to another.
local function call_function(library, name, keys, arguments)
    undo_last_call()
    local known = known_libraries[library] or {}
    known_libraries[library], known_libraries.last = known, known
    local is_done, callbacks = fresh_callbacks(library, known)
    if not is_done then
        return false, callbacks
    end
    redis.call = redis_call
    local callback = callbacks[name]
    return pcall(function() return callback(keys, arguments) end)
end

-- After a script's time is over or its request is refused, every instruction fails and no memory is given, in this file too.
local function recover()
    redis.register_function, redis.acl_check_cmd = nil, acl_check_cmd
    catch(nil)
end
return base, shared, compile, run, pcall, register, call_function, undo_last_call, recover
