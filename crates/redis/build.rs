//! Builds Lua 5.1 from the unchanged sources of `lua-src`. Our own headers are compiled in: they
//! add a write barrier, and change Lua's hashes, stack, garbage collector and number conversions.

use std::error::Error;
use std::process::Command;
use std::{env, fs};

/// The argument that this build script passes when it runs itself as a child process.
const COMPILE: &str = "compile";

/// Our own C files. They are copied to the folder in which Lua is built.
const FILES: [&str; 7] = [
    "collector.h",
    "numbers.h",
    "packed_call.c",
    "seeded_hash.h",
    "settings.h",
    "string_hash.h",
    "undo.h",
];

fn main() -> Result<(), Box<dyn Error>> {
    if env::args().any(|arg| arg == COMPILE) {
        // Debug mode is off, because Lua's internal checks abort when `pcall` returns many values.
        let lua = lua_src::Build::new().opt_level("2").debug(false).try_build(lua_src::Lua51)?;
        println!("cargo::rustc-link-search=native={}", lua.lib_dir().display());
        // Link the whole archive: `mlua` needs Lua's symbols, but comes after this crate in the
        // link order.
        println!("cargo::rustc-link-lib=static:+whole-archive=lua5.1");
        let mut ours = cc::Build::new();
        ours.file("packed_call.c").include(lua.include_dir()).opt_level(2).debug(false);
        ours.link_lib_modifier("+whole-archive").try_compile("packed_call")?;
        return Ok(());
    }
    // `lua-src` takes compiler flags only from the environment, which safe code can set only for a
    // child process. So this script runs itself again. Flags are split at spaces, so the headers
    // are named without their folder.
    let folder = env::var("OUT_DIR")?;
    for file in FILES {
        println!("cargo::rerun-if-changed={file}");
        fs::copy(file, format!("{folder}/{file}"))?;
    }
    let given = env::var("CFLAGS").unwrap_or_default();
    let flags = format!("{given} -include seeded_hash.h -I. -DLUA_USER_H=<settings.h>");
    let mut child = Command::new(env::current_exe()?);
    let status = child.arg(COMPILE).current_dir(folder).env("CFLAGS", flags).status()?;
    if status.success() { Ok(()) } else { Err("Lua could not be built".into()) }
}
