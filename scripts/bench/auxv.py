"""Makes prctl(PR_GET_AUXV) fail in a child, as it does before Linux 6.4.

Valgrind does not emulate that call, so rustix would get valgrind's own addresses from it and crash.
When it fails, rustix reads /proc/self/auxv, which valgrind emulates.
"""

import ctypes
import errno
import os
import struct

PRCTL_NUMBERS = {"x86_64": 157, "aarch64": 167}
PR_GET_AUXV = 0x41555856
PR_SET_NO_NEW_PRIVS = 38
PR_SET_SECCOMP = 22
SECCOMP_MODE_FILTER = 2
SECCOMP_RET_ERRNO = 0x00050000
SECCOMP_RET_ALLOW = 0x7FFF0000
# Instructions of BPF, and offsets in `struct seccomp_data`.
LOAD = 0x20
JUMP_IF_EQUAL = 0x15
RETURN = 0x06
NUMBER_OFFSET = 0
FIRST_ARGUMENT_OFFSET = 16


def refuse_get_auxv() -> None:
    """Installs a seccomp filter. Call it between fork and exec."""
    # The code, the instructions to skip if equal and if not, and the operand.
    instructions = [
        (LOAD, 0, 0, NUMBER_OFFSET),
        (JUMP_IF_EQUAL, 0, 3, PRCTL_NUMBERS[os.uname().machine]),
        (LOAD, 0, 0, FIRST_ARGUMENT_OFFSET),
        (JUMP_IF_EQUAL, 0, 1, PR_GET_AUXV),
        (RETURN, 0, 0, SECCOMP_RET_ERRNO | errno.EINVAL),
        (RETURN, 0, 0, SECCOMP_RET_ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    prctl = ctypes.CDLL(None).prctl
    if prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))) or prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program):
        raise OSError("the seccomp filter was refused")
