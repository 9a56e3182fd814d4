//! Decides whether a library's functions can carry anything from one call to the next (R96).
//!
//! A *stateless* library need not run anew for each call, so a call's cost does not grow with it.
//! The check reads its bytecode. A library is stateless if all of these hold:
//!
//! * Its top level calls nothing but `redis.register_function`, and has no branch but a numeric `for`.
//! * No function assigns to a variable of the top level.
//! * A table that the top level keeps has no table in it. Functions only index it, or take its length.
//!
//! Nothing that the top level has made can change then. Whatever the check does not know counts as state.

use super::bytecode::{Instruction, Prototype, op};

/// The number of registers that an operand can name.
const REGISTER_COUNT: usize = 256;

/// Returns whether the library with this bytecode is stateless.
pub(super) fn is_stateless(bytecode: &[u8]) -> bool {
    Prototype::read(bytecode).is_some_and(|main| check_top_level(&main).is_some())
}

/// What a register of the top level holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Held {
    Redis,
    RegisterFunction,
    /// A table with no table in it, which nothing has used yet.
    NewTable,
    /// Such a table, which has been read or kept. It must get no table any more.
    UsedTable,
    /// A table with a table in it. It may only be an argument of `register_function`.
    NestedTable,
    Other,
}

impl Held {
    fn is_table(self) -> bool {
        matches!(self, Self::NewTable | Self::UsedTable | Self::NestedTable)
    }
}

/// Whose variable an upvalue of a function is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Upvalue {
    /// It ends with the call.
    OfCall,
    OfTopLevel,
    TableOfTopLevel,
}

/// The registers of the top level. A method returns `None` if its instruction may leave state.
struct Registers([Held; REGISTER_COUNT]);

impl Registers {
    /// Returns what an operand names, which may be a constant.
    fn get(&self, operand: usize) -> Held {
        self.0.get(operand).copied().unwrap_or(Held::Other)
    }

    fn set(&mut self, register: usize, held: Held) -> Option<()> {
        *self.0.get_mut(register)? = held;
        Some(())
    }

    /// Forgets the registers from one on, because their expression has ended.
    fn free_from(&mut self, register: usize) -> Option<()> {
        self.0.get_mut(register..)?.fill(Held::Other);
        Some(())
    }

    /// Notes that a register is indexed, or that a function keeps it.
    fn use_up(&mut self, register: usize) -> Option<Upvalue> {
        match self.get(register) {
            Held::NestedTable => None,
            Held::NewTable | Held::UsedTable => {
                self.set(register, Held::UsedTable)?;
                Some(Upvalue::TableOfTopLevel)
            }
            _ => Some(Upvalue::OfTopLevel),
        }
    }

    /// Notes that these operands are stored in the table of a register.
    fn store(&mut self, register: usize, stored: impl IntoIterator<Item = usize>) -> Option<()> {
        let has_table = stored.into_iter().any(|operand| self.get(operand).is_table());
        match self.get(register) {
            Held::NewTable | Held::NestedTable if has_table => {
                self.set(register, Held::NestedTable)
            }
            held if held.is_table() && !has_table => Some(()),
            _ => None,
        }
    }
}

/// Follows the top level's instructions. Returns `None` at the first that may leave state.
fn check_top_level(main: &Prototype<'_>) -> Option<()> {
    let mut registers = Registers([Held::Other; REGISTER_COUNT]);
    // The first register of each loop that is open.
    let mut loops: Vec<usize> = Vec::new();
    let mut code = main.code.iter().copied();
    // The register and the text of a constant that the instruction before has loaded.
    let mut just_loaded = None;
    while let Some(instruction) = code.next() {
        let loaded = just_loaded.take();
        let a = instruction.a();
        let b = instruction.b();
        let c = instruction.c();
        let result = match instruction.opcode() {
            op::MOVE if registers.get(b).is_table() => return None,
            op::MOVE => registers.get(b),
            op::LOADK => {
                just_loaded = Some((a, *main.constants.get(instruction.bx())?));
                Held::Other
            }
            op::GETTABLE => {
                registers.use_up(b)?;
                // Only the first 256 constants can be operands.
                let loaded_key =
                    loaded.filter(|(register, _)| *register == c).map(|(_, text)| text);
                match (registers.get(b), main.constant(c).or(loaded_key)) {
                    (Held::Redis, Some(b"register_function")) => Held::RegisterFunction,
                    _ => Held::Other,
                }
            }
            op::GETGLOBAL => match *main.constants.get(instruction.bx())? {
                b"redis" | b"server" => Held::Redis,
                _ => Held::Other,
            },
            op::NEWTABLE => Held::NewTable,
            op::CLOSURE => {
                // One further instruction names each variable that the closure keeps.
                let child = main.children.get(instruction.bx())?;
                let kept = code.by_ref().take(child.upvalue_count);
                let upvalues: Option<Vec<_>> = kept.map(|it| registers.use_up(it.b())).collect();
                check_function(child, &upvalues?)?;
                Held::Other
            }
            op::LOADBOOL | op::LOADNIL | op::ADD..=op::CONCAT => Held::Other,
            // These instructions have no result.
            other => {
                match other {
                    op::CALL if registers.get(a) == Held::RegisterFunction => {
                        registers.free_from(a)?
                    }
                    op::SETTABLE => registers.store(a, [b, c])?,
                    // With a `b` or `c` of zero, the list's length is not in this instruction.
                    op::SETLIST if b > 0 && c > 0 => {
                        registers.store(a, a + 1..=a + b)?;
                        registers.free_from(a + 1)?;
                    }
                    op::FORPREP => loops.push(a),
                    op::FORLOOP => _ = loops.pop(),
                    op::CLOSE | op::RETURN => {}
                    _ => return None,
                }
                continue;
            }
        };
        // A loop may run any number of times, so what an outer variable holds must not depend on it.
        if registers.get(a) != result && loops.last().is_some_and(|first| a < *first) {
            return None;
        }
        registers.set(a, result)?;
    }
    Some(())
}

/// Returns `None` if a function, or one inside it, may change what the top level has made.
fn check_function(function: &Prototype<'_>, upvalues: &[Upvalue]) -> Option<()> {
    let mut code = function.code.iter().copied().enumerate();
    while let Some((position, instruction)) = code.next() {
        let upvalue = upvalues.get(instruction.b()).copied();
        match instruction.opcode() {
            op::SETUPVAL if upvalue != Some(Upvalue::OfCall) => return None,
            op::GETUPVAL if upvalue == Some(Upvalue::TableOfTopLevel) => {
                check_only_read(function, instruction.a(), position + 1)?;
            }
            // The next word is no instruction.
            op::SETLIST if instruction.c() == 0 => _ = code.next(),
            op::CLOSURE => {
                let child = function.children.get(instruction.bx())?;
                let upvalue_of = |(_, kept): (usize, Instruction)| match kept.opcode() {
                    op::GETUPVAL => upvalues.get(kept.b()).copied(),
                    _ => Some(Upvalue::OfCall),
                };
                let kept = code.by_ref().take(child.upvalue_count).map(upvalue_of);
                check_function(child, &kept.collect::<Option<Vec<_>>>()?)?;
            }
            _ => {}
        }
    }
    Some(())
}

/// Returns `None` unless the table in a register is indexed or measured once, by the code from a
/// position on. The code before that may only compute the key, in the registers above it.
fn check_only_read(function: &Prototype<'_>, table: usize, from: usize) -> Option<()> {
    for (position, instruction) in function.code.iter().enumerate().skip(from) {
        let a = instruction.a();
        let b = instruction.b();
        let c = instruction.c();
        match instruction.opcode() {
            // A variable would outlive this use.
            op::GETTABLE | op::LEN if b == table && !function.is_variable(table, position) => {
                return Some(());
            }
            _ if a <= table => return None,
            op::LOADK | op::GETUPVAL | op::GETGLOBAL | op::CALL | op::CONCAT => {}
            op::MOVE | op::LEN if b != table => {}
            op::GETTABLE | op::SELF | op::ADD..op::LEN if b != table && c != table => {}
            _ => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(source: &str) -> bool {
        let lua = mlua::Lua::new();
        is_stateless(&lua.load(source).into_function().unwrap().dump(false))
    }

    #[test]
    fn libraries_of_functions_and_constants_are_stateless_r96() {
        let texts: Vec<_> = (0..300).map(|number| format!("'{number}'")).collect();
        for source in [
            "redis.register_function('f', function(keys) return redis.call('get', keys[1]) end)",
            "server.register_function{function_name = 'f', callback = function() end, flags = {'no-writes'}}",
            "local PREFIX, LIMIT, IS_ON, NONE = 'a' .. ':', 60 * 60, true, nil
             local encode = cjson.encode
             local function name(key) return PREFIX .. key end
             redis.register_function{function_name = 'f', callback = name, flags = {}}
             local function count(keys) local seen = {} seen[name(keys[1])] = LIMIT return encode(seen) end
             redis.register_function('g', count)",
            "local M, LIMITS = {}, {free = 10, 20}
             function M.limit(plan) return LIMITS[string.lower(plan)] + LIMITS[plan:lower()] + #LIMITS end
             function M.check(_, args) local limit limit = M.limit(args[1]) return pcall(function() return LIMITS[args[2]] end) end
             for n = 1, 3 do redis.register_function{function_name = 'f' .. n, callback = M.check, flags = {}} end",
            "local register = redis.register_function register('f', function() end)",
            &format!("local ALL = {{{}}} redis.register_function('f', function() end)", texts.join(",")),
            "for n = 1, 100 do redis.register_function('f' .. n, function() return n end) end",
            "redis.register_function('f', function() local n = 0 pcall(function() n = n + 1 end) end)",
        ] {
            assert!(check(source), "{source}");
        }
    }

    #[test]
    fn whatever_may_outlast_a_call_is_state_r96() {
        for (top_level, body) in [
            ("local n = 0", "n = n + 1"),
            ("local n = 0", "pcall(function() pcall(function() n = 1 end) end)"),
            ("local n = 0 local function add() n = n + 1 end", "add()"),
            ("local seen = {}", "seen.a = 1"),
            ("local seen local function get() return seen end seen = {}", "get().a = 1"),
            ("local seen = ({{}})[1]", "seen.a = 1"),
            ("local seen = redis and {} or 1", "seen.a = 1"),
            ("local all = {} all.inner = {} local seen = all.inner", "seen.a = 1"),
            ("local all = {} local seen = {} all[1] = seen", "seen.a = 1"),
            ("local seen for n = 1, 2 do seen = {} end", "seen.a = 1"),
            ("local seen = {} for n = 1, 0 do seen = 5 end", "seen.a = 1"),
            ("local seen = {}", "table.insert(seen, 1)"),
            ("local seen = {}", "local same = seen local old = same.a same.a = 1"),
            ("local seen = {}", "local same, n = seen, 1 local old = same.a same.a = 1"),
            ("local seen = {}", "seen[seen.a] = 1"),
            ("local seen = {}", "pcall(function() return seen end)"),
            ("local seen = {}", "local all = {seen} all[1].a = 1"),
            ("local seen = {}", "return (seen or 1).a, seen:add()"),
            ("local all = {{}}", "all[1].a = 1"),
            ("local all = {inner = {}}", "all.inner.a = 1"),
            ("local all = {} local function get() return all.a end all.a = {}", "get().a = 1"),
            ("local all, seen = {} for n = 1, 2 do seen = all.a all.a = {} end", "seen.a = 1"),
            (
                "local run = function() end for n = 1, 0 do run = redis.register_function end run()",
                "",
            ),
            ("local run = redis.register_function for n = 1, 2 do run() run = pcall end", ""),
            ("local function new() return {} end local seen = new()", "seen.a = 1"),
            ("local word = ('a b'):gmatch('%a')", "return word()"),
            ("local json = cjson.new()", "json.encode_max_depth(1)"),
            ("local drawn = math.random()", "return drawn"),
            ("cjson.encode_number_precision(3)", ""),
            ("rawset(redis, 'seen', {})", "redis.seen.a = 1"),
            ("local redis = {register_function = print}", ""),
        ] {
            let source = format!("{top_level} redis.register_function('f', function() {body} end)");
            assert!(!check(&source), "{source}");
        }
    }
}
