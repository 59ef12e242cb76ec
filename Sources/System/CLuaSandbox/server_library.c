// The table that scripts know as `redis` and `server`. Its error texts are Valkey's.
#include <string.h>

#include "child.h"

bool kv_lua_is_resp3;

static int return_error(lua_State *lua, const char *text) {
  lua_pushfstring(lua, "ERR %s", text);
  kv_lua_wrap(lua, "err");
  return 1;
}

static int raise_error(lua_State *lua, const char *text) {
  return_error(lua, text);
  return lua_error(lua);
}

// Pushes the reply, and returns whether it is an error.
static bool run_command(lua_State *lua) {
  int count = lua_gettop(lua);
  if (count == 0) return return_error(lua, "Please specify at least one argument for this call");
  kv_lua_begin(KV_LUA_CALL);
  kv_lua_put(kv_lua_is_resp3, 1);
  kv_lua_put(count, 4);
  for (int index = 1; index <= count; index++) {
    // Lua's own conversion keeps only 14 digits.
    if (lua_type(lua, index) == LUA_TNUMBER) {
      kv_lua_put_number_text(lua_tonumber(lua, index));
      continue;
    }
    size_t length;
    const char *bytes = lua_tolstring(lua, index, &length);
    if (bytes == NULL) return return_error(lua, "Command arguments must be strings or integers");
    kv_lua_put_string(bytes, length);
  }
  lua_settop(lua, 0);
  kv_lua_send();
  return kv_lua_receive_value(lua);
}

static int call(lua_State *lua) { return run_command(lua) ? lua_error(lua) : 1; }

static int protected_call(lua_State *lua) {
  run_command(lua);
  return 1;
}

static int sha1hex(lua_State *lua) {
  if (lua_gettop(lua) != 1) return raise_error(lua, "wrong number of arguments");
  size_t length;
  const char *bytes = lua_tolstring(lua, 1, &length);
  kv_lua_begin(KV_LUA_DIGEST);
  kv_lua_put_string(bytes ? bytes : "", length);
  kv_lua_send();
  kv_lua_receive_value(lua);
  return 1;
}

static bool has_one_string(lua_State *lua) {
  return lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING;
}

static int status_reply(lua_State *lua) {
  if (!has_one_string(lua)) return return_error(lua, "wrong number or type of arguments");
  kv_lua_wrap(lua, "ok");
  return 1;
}

// The first of several words is the error code. Line breaks around the rest are dropped.
static int error_reply(lua_State *lua) {
  if (!has_one_string(lua)) return return_error(lua, "wrong number or type of arguments");
  const char *text = lua_tostring(lua, 1);
  if (*text == '-') text++;
  const char *space = strchr(text, ' '), *rest = space ? space + 1 : text;
  lua_pushlstring(lua, space ? text : "ERR ", space ? rest - text : 4);
  rest += strspn(rest, "\r\n");
  size_t length = strlen(rest);
  while (length > 0 && strchr("\r\n", rest[length - 1])) length--;
  lua_pushlstring(lua, rest, length);
  lua_concat(lua, 2);
  kv_lua_wrap(lua, "err");
  return 1;
}

static int setresp(lua_State *lua) {
  if (lua_gettop(lua) != 1) return raise_error(lua, "server.setresp() requires one argument.");
  lua_Integer version = lua_tointeger(lua, 1);
  if (version != 2 && version != 3) return raise_error(lua, "RESP version must be 2 or 3.");
  kv_lua_is_resp3 = version == 3;
  return 0;
}

// The message is discarded, so that a user cannot fill or forge the node's log.
static int log_message(lua_State *lua) {
  if (lua_gettop(lua) < 2) return raise_error(lua, "server.log() requires two arguments or more.");
  if (!lua_isnumber(lua, 1)) {
    return raise_error(lua, "First argument must be a number (log level).");
  }
  lua_Integer level = lua_tointeger(lua, 1);
  return level < 0 || level > 3 ? raise_error(lua, "Invalid log level.") : 0;
}

// Every write is replicated, regardless of the flags.
static int set_repl(lua_State *lua) {
  if (lua_gettop(lua) != 1) return raise_error(lua, "server.set_repl() requires one argument.");
  if ((lua_tointeger(lua, 1) & ~3) == 0) return 0;
  return raise_error(
      lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
}

static int replicate_commands(lua_State *lua) {
  lua_pushboolean(lua, true);
  return 1;
}

void kv_lua_push_server_library(lua_State *lua) {
  static const luaL_Reg functions[] = {
      {"call", call}, {"pcall", protected_call}, {"sha1hex", sha1hex},
      {"status_reply", status_reply}, {"error_reply", error_reply}, {"setresp", setresp},
      {"log", log_message}, {"set_repl", set_repl}, {"replicate_commands", replicate_commands},
      {NULL, NULL},
  };
  static const struct {
    const char *name;
    int value;
  } constants[] = {
      {"LOG_DEBUG", 0}, {"LOG_VERBOSE", 1}, {"LOG_NOTICE", 2}, {"LOG_WARNING", 3},
      {"REPL_NONE", 0}, {"REPL_AOF", 1}, {"REPL_SLAVE", 2}, {"REPL_REPLICA", 2}, {"REPL_ALL", 3},
      {"REDIS_VERSION_NUM", 0x070204},
  };
  lua_newtable(lua);
  luaL_register(lua, NULL, functions);
  for (size_t index = 0; index < sizeof constants / sizeof *constants; index++) {
    lua_pushinteger(lua, constants[index].value);
    lua_setfield(lua, -2, constants[index].name);
  }
  lua_pushliteral(lua, "7.2.4");
  lua_setfield(lua, -2, "REDIS_VERSION");
}
