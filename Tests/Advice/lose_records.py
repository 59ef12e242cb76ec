r"""Delete records from the state of a stopped node: lose_records.py DATA_DIR KEY...

In a key, \0 stands for the zero byte between the key of a set and a member.
"""

import ctypes
import sys
from ctypes import byref, c_char_p, c_size_t, c_void_p

ROCKS = ctypes.CDLL("librocksdb.so")
# StateKey.swift describes the layout of a row's key.
KIND_OFFSET, USER_KEY_OFFSET, RECORD = 9, 14, 3


def call(name: str, *arguments: object) -> c_void_p:
    function = ROCKS[f"rocksdb_{name}"]
    function.restype = c_void_p
    return c_void_p(function(*arguments))


def checked(name: str, *arguments: object) -> c_void_p:
    error = c_char_p()
    result = call(name, *arguments, byref(error))
    if error.value:
        sys.exit(error.value.decode())
    return result


def main(directory: str, *keys: str) -> None:
    store = checked("open", call("options_create"), f"{directory}/state".encode())
    rows = call("create_iterator", store, call("readoptions_create"))
    left, size = {key.replace(r"\0", "\0").encode() for key in keys}, c_size_t()
    ROCKS.rocksdb_iter_valid.restype = ctypes.c_bool
    call("iter_seek_to_first", rows)
    while ROCKS.rocksdb_iter_valid(rows):
        row = ctypes.string_at(call("iter_key", rows, byref(size)), size.value)
        if row[USER_KEY_OFFSET:] in left and row[KIND_OFFSET] == RECORD:
            checked("delete", store, call("writeoptions_create"), row, size)
            left.remove(row[USER_KEY_OFFSET:])
        call("iter_next", rows)
    call("iter_destroy", rows)
    checked("flush", store, call("flushoptions_create"))
    call("close", store)
    if left:
        sys.exit(f"no such records in {directory}: {left}")


if __name__ == "__main__":
    main(*sys.argv[1:])
