// The child's main loop, which compiles and runs one script per request.
#include <stdlib.h>
#include <unistd.h>

#include "child.h"

// The fixed positions on Lua's stack. The cache maps sources to compiled functions.
enum { CACHE = 1, CHUNK_NAME, ERROR_HANDLER, REQUEST };
// The elements of a request.
enum { SOURCE = 1, KEYS, ARGV, SEED, SHOULD_RUN };
// The cache is emptied if it has more scripts, or if it occupies more memory.
enum { CACHED_SCRIPTS = 512, CACHED_BYTES = 8 << 20 };
// The hook runs after this many instructions.
enum { HOOK_INSTRUCTIONS = 10 * 1000 };
// No Lua function has more registers.
enum { FRAME_SLOTS = 256 };

static size_t allocated_bytes;
static int cached_scripts;
static int remaining_instructions;
// The Lua state while a script runs.
static lua_State *running;

// During a hook, the running function's frame seems to end just above the top of the stack. After
// a call with multiple results, that is below its real end, and the collector would leave dangling
// pointers in the rest or even free it. The frame is therefore extended first. Lua refuses that
// only if the top is far above any frame's end, because `allocate` never returns a failure.
static void collect_in_hook(lua_State *lua) {
  lua_checkstack(lua, FRAME_SLOTS);
  lua_gc(lua, LUA_GCCOLLECT, 0);
}

// Runs between two instructions.
static void check_limits(lua_State *lua, lua_Debug *frame) {
  remaining_instructions -= lua_gethookcount(lua);
  if (remaining_instructions <= 0) _exit(KV_LUA_EXIT_INSTRUCTIONS);
  if (allocated_bytes > KV_LUA_MEMORY_BYTES) collect_in_hook(lua);
  if (allocated_bytes > KV_LUA_MEMORY_BYTES) _exit(KV_LUA_EXIT_MEMORY);
  lua_sethook(lua, check_limits, LUA_MASKCOUNT, HOOK_INSTRUCTIONS);
}

// The limit is on live data, but Lua 5.1 cannot collect garbage during an allocation. One
// instruction may therefore reach twice the limit, and the hook collects before the next one.
static void *allocate(void *context, void *block, size_t old_size, size_t new_size) {
  allocated_bytes -= old_size;
  if (new_size == 0) {
    free(block);
    return NULL;
  }
  if (new_size > KV_LUA_MEMORY_BYTES) _exit(KV_LUA_EXIT_MEMORY);
  allocated_bytes += new_size;
  if (allocated_bytes > 2 * KV_LUA_MEMORY_BYTES) _exit(KV_LUA_EXIT_MEMORY);
  if (allocated_bytes > KV_LUA_MEMORY_BYTES && running != NULL) {
    lua_sethook(running, check_limits, LUA_MASKCOUNT, 1);
  }
  block = realloc(block, new_size);
  if (block == NULL) _exit(KV_LUA_EXIT_MEMORY);
  return block;
}

static int panic(lua_State *lua) { _exit(EXIT_FAILURE); }

// Turns a raised value into the text of an error reply, which names the script's line.
static int describe_error(lua_State *lua) {
  if (!lua_istable(lua, 1)) {
    lua_getglobal(lua, "tostring");
    lua_insert(lua, 1);
    lua_call(lua, 1, 1);
    lua_pushfstring(lua, "ERR %s", lua_tostring(lua, -1));
  } else if (!kv_lua_push_field(lua, "err", LUA_TSTRING)) {
    lua_pushliteral(lua, "ERR unknown error");
  }
  lua_Debug frame;
  for (int level = 1; lua_getstack(lua, level, &frame); level++) {
    lua_getinfo(lua, "Sl", &frame);
    if (frame.currentline < 0) continue;
    lua_pushfstring(lua, "%s script: on %s:%d.", lua_tostring(lua, -1), frame.source,
                    frame.currentline);
    break;
  }
  return 1;
}

// Pushes the script's function, or the compiler's error.
static bool compile(lua_State *lua) {
  lua_rawgeti(lua, REQUEST, SOURCE);
  lua_pushvalue(lua, -1);
  lua_rawget(lua, CACHE);
  if (!lua_isnil(lua, -1)) return true;
  size_t length;
  const char *source = lua_tolstring(lua, -2, &length);
  // Lua would load this as bytecode, which it does not verify.
  if (*source == *LUA_SIGNATURE) {
    lua_pushliteral(lua, "user_script:1: unexpected symbol near 'char(27)'");
    return false;
  }
  if (luaL_loadbuffer(lua, source, length, lua_tostring(lua, CHUNK_NAME)) != 0) return false;
  lua_rawgeti(lua, REQUEST, SOURCE);
  lua_pushvalue(lua, -2);
  lua_rawset(lua, CACHE);
  cached_scripts++;
  return true;
}

static lua_Integer request_number(lua_State *lua, int position) {
  lua_rawgeti(lua, REQUEST, position);
  lua_Integer number = lua_tointeger(lua, -1);
  lua_pop(lua, 1);
  return number;
}

// Replaces the function on top of the stack by its result.
static void run(lua_State *lua) {
  lua_rawgeti(lua, REQUEST, KEYS);
  lua_rawgeti(lua, REQUEST, ARGV);
  kv_lua_set_arguments(lua);
  srand(request_number(lua, SEED));
  kv_lua_is_resp3 = false;
  remaining_instructions = KV_LUA_INSTRUCTIONS;
  lua_sethook(lua, check_limits, LUA_MASKCOUNT, HOOK_INSTRUCTIONS);
  running = lua;
  int status = lua_pcall(lua, 0, 1, ERROR_HANDLER);
  running = NULL;
  if (status == LUA_ERRERR) lua_pushliteral(lua, "ERR error in error handling");
  if (status != 0) kv_lua_wrap(lua, "err");
  lua_pushnil(lua);
  lua_pushnil(lua);
  kv_lua_set_arguments(lua);
}

// The next script must not lose much of its memory to the cache, or of its time to garbage.
static void clean_up(lua_State *lua) {
  lua_settop(lua, ERROR_HANDLER);
  kv_lua_restore_settings(lua);
  if (allocated_bytes <= 2 * CACHED_BYTES && cached_scripts <= CACHED_SCRIPTS) return;
  lua_gc(lua, LUA_GCCOLLECT, 0);
  if (allocated_bytes <= CACHED_BYTES && cached_scripts <= CACHED_SCRIPTS) return;
  lua_newtable(lua);
  lua_replace(lua, CACHE);
  cached_scripts = 0;
  lua_gc(lua, LUA_GCCOLLECT, 0);
}

void kv_lua_serve(void) {
  lua_State *lua = lua_newstate(allocate, NULL);
  lua_atpanic(lua, panic);
  kv_lua_open_globals(lua);
  lua_newtable(lua);
  // The parser does not protect this string from the garbage collector (CVE-2025-49844).
  lua_pushliteral(lua, "@user_script");
  lua_pushcfunction(lua, describe_error);
  while (true) {
    kv_lua_receive_value(lua);
    if (compile(lua)) {
      if (request_number(lua, SHOULD_RUN)) run(lua);
      kv_lua_begin(KV_LUA_RESULT);
      kv_lua_put_value(lua, 0);
    } else {
      size_t length;
      const char *text = lua_tolstring(lua, -1, &length);
      kv_lua_begin(KV_LUA_INVALID_SOURCE);
      kv_lua_put_string(text, length);
    }
    kv_lua_send();
    clean_up(lua);
  }
}
