//! Reads the bytecode of Lua 5.1, whose format is in Lua's `ldump.c` and `lopcodes.h`.

use std::ops::Range;

/// The bytes before the main function: the signature, the version and the sizes of types.
const HEADER_LEN: usize = 12;

/// An operand with this bit names a constant, and not a register.
const CONSTANT_BIT: usize = 1 << 8;

/// The opcodes that have a use here.
pub(super) mod op {
    pub(crate) const MOVE: u32 = 0;
    pub(crate) const LOADK: u32 = 1;
    pub(crate) const LOADBOOL: u32 = 2;
    pub(crate) const LOADNIL: u32 = 3;
    pub(crate) const GETUPVAL: u32 = 4;
    pub(crate) const GETGLOBAL: u32 = 5;
    pub(crate) const GETTABLE: u32 = 6;
    pub(crate) const SETUPVAL: u32 = 8;
    pub(crate) const SETTABLE: u32 = 9;
    pub(crate) const NEWTABLE: u32 = 10;
    pub(crate) const SELF: u32 = 11;
    pub(crate) const ADD: u32 = 12;
    pub(crate) const LEN: u32 = 20;
    pub(crate) const CONCAT: u32 = 21;
    pub(crate) const CALL: u32 = 28;
    pub(crate) const RETURN: u32 = 30;
    pub(crate) const FORLOOP: u32 = 31;
    pub(crate) const FORPREP: u32 = 32;
    pub(crate) const SETLIST: u32 = 34;
    pub(crate) const CLOSE: u32 = 35;
    pub(crate) const CLOSURE: u32 = 36;
}

/// A compiled function.
pub(super) struct Prototype<'b> {
    pub(super) upvalue_count: usize,
    pub(super) code: Vec<Instruction>,
    /// A constant that is no text is empty.
    pub(super) constants: Vec<&'b [u8]>,
    pub(super) children: Vec<Prototype<'b>>,
    /// For each local variable, the positions in the code at which it exists.
    scopes: Vec<Range<usize>>,
}

impl<'b> Prototype<'b> {
    /// Returns the main function of some bytecode.
    pub(super) fn read(bytecode: &'b [u8]) -> Option<Self> {
        Reader(bytecode.get(HEADER_LEN..)?).prototype()
    }

    /// Returns the constant that an operand names, unless it names a register.
    pub(super) fn constant(&self, operand: usize) -> Option<&'b [u8]> {
        self.constants.get(operand.checked_sub(CONSTANT_BIT)?).copied()
    }

    /// Returns whether a register holds a local variable at a position, and not a part of an expression.
    pub(super) fn is_variable(&self, register: usize, position: usize) -> bool {
        register < self.scopes.iter().filter(|scope| scope.contains(&position)).count()
    }
}

/// An opcode with its operands `a`, `b` and `c`.
#[derive(Clone, Copy)]
pub(super) struct Instruction(u32);

impl Instruction {
    pub(super) fn opcode(self) -> u32 {
        self.0 & 0x3f
    }

    pub(super) fn a(self) -> usize {
        (self.0 >> 6 & 0xff) as usize
    }

    pub(super) fn b(self) -> usize {
        (self.0 >> 23) as usize
    }

    pub(super) fn c(self) -> usize {
        (self.0 >> 14 & 0x1ff) as usize
    }

    /// Returns the operand that takes the place of both `b` and `c`.
    pub(super) fn bx(self) -> usize {
        (self.0 >> 14) as usize
    }
}

/// The rest of the bytecode. Its numbers have this machine's sizes and byte order.
struct Reader<'b>(&'b [u8]);

impl<'b> Reader<'b> {
    fn array<const LEN: usize>(&mut self) -> Option<[u8; LEN]> {
        self.0.split_off(..LEN)?.try_into().ok()
    }

    fn int(&mut self) -> Option<u32> {
        self.array().map(u32::from_ne_bytes)
    }

    /// Reads a text, and leaves out its final zero.
    fn text(&mut self) -> Option<&'b [u8]> {
        let len = usize::from_ne_bytes(self.array()?);
        self.0.split_off(..len)?.get(..len.saturating_sub(1))
    }

    fn list<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.int()?).map(|_| read(self)).collect()
    }

    fn constant(&mut self) -> Option<&'b [u8]> {
        let skipped_len = match self.array()? {
            [0] => 0,
            [1] => size_of::<bool>(),
            [3] => size_of::<f64>(),
            [4] => return self.text(),
            _ => return None,
        };
        self.0.split_off(..skipped_len)?.get(..0)
    }

    fn scope(&mut self) -> Option<Range<usize>> {
        self.text()?;
        Some(self.int()? as usize..self.int()? as usize)
    }

    /// Reads a function. Lua nests 200 at most.
    fn prototype(&mut self) -> Option<Prototype<'b>> {
        // Its source's name, and its first and last line.
        self.text()?;
        self.array::<8>()?;

        let [upvalue_count, _parameter_count, _has_varargs, _register_count] = self.array()?;
        let code = self.list(|reader| reader.int().map(Instruction))?;
        let constants = self.list(Self::constant)?;
        let children = self.list(Self::prototype)?;

        // For error messages: each instruction's line, the local variables, and the names of upvalues.
        self.list(Self::int)?;
        let scopes = self.list(Self::scope)?;
        self.list(Self::text)?;
        Some(Prototype { upvalue_count: upvalue_count.into(), code, constants, children, scopes })
    }
}
