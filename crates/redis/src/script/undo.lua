-- Saves the variables of a library of functions, and puts back those that a call has changed (R96).
-- It runs before the prelude. `undo.h` has the functions in C, and the write barrier that lists the changes.
local next, rawget, type = next, rawget, type
local save_table, restore_table = table.save_table, table.restore_table
local save_upvalue, restore_upvalue = table.save_upvalue, table.restore_upvalue
local new_list, take_change = table.new_list, table.take_change
table.save_table, table.restore_table, table.save_upvalue, table.restore_upvalue, table.new_list, table.take_change = nil

local IS_PLAIN = {["nil"] = true, boolean = true, number = true}

-- About the bytes of a saved object's entry, and of a text's or a function's head.
local ENTRY_LEN, HEAD_LEN = 256, 64

-- The barrier's list. A call changes each saved object once at most, so it has a place for each of the largest library's.
local list, list_capacity = nil, 0

-- Saves all tables and upvalues that `root` leads to, except the keys of `is_builtin`. Returns them by their addresses, and
-- about their bytes. Returns nothing if they have more than `len_max`, or if it meets state that it cannot put back: a weak
-- table, a coroutine, or a function in Rust such as an iterator.
local function save(root, is_builtin, len_max)
    local saved, count, len = {}, 0, 0
    local is_seen, waiting = {}, {}
    local function add(value)
        if type(value) == "string" then
            len = len + HEAD_LEN + #value
        elseif not IS_PLAIN[type(value)] and not is_builtin[value] and not is_seen[value] then
            is_seen[value] = true
            waiting[#waiting + 1] = value
        end
    end

    -- Each of these two returns whether the value can be saved.
    local function add_table(value)
        local address, copy, table_len, metatable = save_table(value)
        saved[address] = {owner = value, value = copy, metatable = metatable}
        count, len = count + 1, len + ENTRY_LEN + 2 * table_len
        if len > len_max or metatable and rawget(metatable, "__mode") then
            return false
        end
        add(metatable)
        for key, item in next, value do
            add(key)
            add(item)
        end
        return true
    end
    local function add_function(value)
        len = len + HEAD_LEN
        local number = 1
        local address, item = save_upvalue(value, number)
        while address do
            if not saved[address] then
                saved[address] = {owner = value, value = item, number = number}
                count, len = count + 1, len + ENTRY_LEN
                add(item)
            end
            number = number + 1
            address, item = save_upvalue(value, number)
        end
        return address ~= false
    end

    add(root)
    while #waiting > 0 do
        local value = waiting[#waiting]
        waiting[#waiting] = nil
        local add_contents = type(value) == "table" and add_table or add_function
        if not add_contents(value) or len > len_max then
            return nil
        end
    end
    if count > list_capacity then
        list, list_capacity = new_list(count), count
    end
    return saved, len
end

-- Puts back what has changed of `saved`, which may be nothing. Returns whether all changes were listed.
local function restore(saved)
    for address in take_change do
        if address == true then
            return false
        end
        -- An attempt to save that was given up has left its marks, so an address may be unknown.
        local entry = saved and saved[address]
        if entry and entry.number then
            restore_upvalue(entry.owner, entry.number, entry.value)
        elseif entry then
            restore_table(entry.owner, entry.value, entry.metatable)
        end
    end
    return true
end

return save, restore
