// The parts of the child process. It has one thread and one Lua state.
#pragma once
#include <lua5.1/lauxlib.h>
#include <lua5.1/lua.h>
#include <stdint.h>

#include "CLuaSandbox.h"

// The child's only file descriptors. It closes the last one after mapping it.
enum { SOCKET_DESCRIPTOR, LIFELINE_DESCRIPTOR, MEMORY_DESCRIPTOR };

// interpreter.c
_Noreturn void kv_lua_serve(void);

// globals.c
void kv_lua_open_globals(lua_State *lua);
// Takes KEYS and ARGV from the top of the stack.
void kv_lua_set_arguments(lua_State *lua);
// Undoes a script's changes to the settings of cjson and of the garbage collector.
void kv_lua_restore_settings(lua_State *lua);

// server_library.c
// The protocol that the running script has chosen with `setresp`.
extern bool kv_lua_is_resp3;
void kv_lua_push_server_library(lua_State *lua);

// msgpack_library.c
void kv_lua_push_msgpack_library(lua_State *lua);

// struct_library.c
void kv_lua_push_struct_library(lua_State *lua);

// bits.c
// Sizes are in bytes. Above 64 bits, a store writes zeros and a load ignores the bytes.
void kv_lua_store_bits(char *bytes, int size, bool is_big_endian, uint64_t bits);
uint64_t kv_lua_load_bits(const char *bytes, int size, bool is_big_endian);
int64_t kv_lua_signed_value(uint64_t bits, int size);
// A float has 4 or 8 bytes.
uint64_t kv_lua_float_bits(double number, int size);
double kv_lua_float_value(uint64_t bits, int size);

// values.c
// Waits for a message and pushes it as a Lua value. Returns whether it is an error.
bool kv_lua_receive_value(lua_State *lua);
// Pops a value and appends it to the message as a reply.
void kv_lua_put_value(lua_State *lua, int depth);
void kv_lua_put_number_text(double number);
// Replaces the value on top of the stack by a table that has it as its only field.
void kv_lua_wrap(lua_State *lua, const char *field);
// Pushes a field of the table on top of the stack, but only if the field has this type.
bool kv_lua_push_field(lua_State *lua, const char *field, int type);

// mailbox.c

extern const size_t kv_lua_shared_bytes;
bool kv_lua_map(struct kv_lua_side *side, int memory, bool is_child);

// channel.c

extern struct kv_lua_side kv_lua_child_side;
void kv_lua_begin(enum kv_lua_message kind);
// Appends the lowest `bytes` bytes of the number, and returns their offset.
size_t kv_lua_put(uint64_t number, int bytes);
void kv_lua_put_string(const char *bytes, size_t count);
void kv_lua_patch_count(size_t offset, uint32_t count);
void kv_lua_send(void);
// The message is valid until the next call.
const char *kv_lua_receive(void);
