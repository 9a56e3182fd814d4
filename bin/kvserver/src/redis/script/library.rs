//! What scripts find besides Lua's own libraries.

/// Longest pattern. Lua matches patterns by calling itself, and a connection's thread has a small stack.
pub(super) const PATTERN_LEN_MAX: usize = 1000;

/// Runs once in each new Lua state, before any script. It moves all globals behind a table that cannot be changed.
///
/// It returns the table behind the globals, and all tables that scripts share. These are empty, unless a script goes around their lock.
pub(super) const PRELUDE: &str = r#"
local pattern_len_max, host = ...
local error, ipairs, pairs, setmetatable, tostring, type = error, ipairs, pairs, setmetatable, tostring, type
local real = _G
local base = {}
for _, name in ipairs({"assert", "collectgarbage", "error", "getmetatable", "ipairs", "loadstring", "next", "pairs", "rawequal", "rawget",
        "rawset", "select", "setmetatable", "tonumber", "tostring", "type", "unpack", "_VERSION"}) do
    base[name] = real[name]
end

local function locked()
    error("Attempt to modify a readonly table", 2)
end

local shared = {real}
local function read_only(library)
    shared[#shared + 1] = setmetatable({}, {__index = library, __newindex = locked, __metatable = false})
    return shared[#shared]
end

-- Lua does not check compiled code well enough: it could reach all memory of the server.
local loadstring, collectgarbage = loadstring, collectgarbage
function base.loadstring(text, ...)
    if type(text) == "string" and text:byte(1) == 27 then
        return nil, "compiled code cannot be loaded"
    end
    return loadstring(text, ...)
end

-- Settings of the collector would hold for later scripts, too.
function base.collectgarbage(option, ...)
    local is_work = option == nil or option == "collect" or option == "count" or option == "step"
    if not is_work then
        return 0
    end
    return collectgarbage(option, ...)
end

-- Long texts take long, and a call counts as one instruction.
local function tick(text)
    if type(text) == "string" and #text > 10000 then
        host.tick()
    end
end
for _, name in ipairs({"lower", "reverse", "upper"}) do
    local work = real.string[name]
    real.string[name] = function(text, ...)
        tick(text)
        return work(text, ...)
    end
end

-- A long pattern could exhaust the stack.
for _, name in ipairs({"find", "match", "gmatch", "gsub"}) do
    local matcher = real.string[name]
    real.string[name] = function(text, pattern, ...)
        if type(pattern) == "string" and #pattern > pattern_len_max then
            error("pattern too long", 2)
        end
        tick(text)
        return matcher(text, pattern, ...)
    end
end
real.string.gfind = real.string.gmatch
real.string.dump = nil
getmetatable("").__metatable = false

-- Errors of redis.call are texts for scripts that catch them.
local real_pcall, real_xpcall = real.pcall, real.xpcall
local function caught(is_done, first, ...)
    if is_done then
        return true, first, ...
    end
    return false, host.error_text(first)
end
function base.pcall(...)
    return caught(real_pcall(...))
end
function base.xpcall(work, handler)
    return real_xpcall(work, function(cause) return handler(host.error_text(cause)) end)
end

-- An error reply that a script raises is its reply.
function base.error(cause, level)
    if type(cause) == "table" and type(cause.err) == "string" then
        host.raise(cause.err)
    end
    error(cause, (level or 1) == 0 and 0 or (level or 1) + 1)
end

base.string = read_only(real.string)
base.table = read_only(real.table)
base.math = read_only(real.math)
for _, name in ipairs({"bit", "cjson", "cmsgpack", "redis", "struct"}) do
    base[name] = read_only(host[name])
end
base._G = real

for name in pairs(real) do real[name] = nil end
setmetatable(real, {
    __index = function(_, name)
        local value = base[name]
        if value == nil and name ~= "KEYS" and name ~= "ARGV" then
            error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
        end
        return value
    end,
    __newindex = locked,
    __metatable = false,
})
return base, shared
"#;
