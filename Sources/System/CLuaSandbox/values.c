// Converts between replies and Lua values by the rules of https://valkey.io/topics/lua-api/.
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "child.h"

void kv_lua_wrap(lua_State *lua, const char *field) {
  lua_createtable(lua, 0, 1);
  lua_insert(lua, -2);
  lua_setfield(lua, -2, field);
}

bool kv_lua_push_field(lua_State *lua, const char *field, int type) {
  lua_pushstring(lua, field);
  lua_rawget(lua, -2);
  if (lua_type(lua, -1) == type) return true;
  lua_pop(lua, 1);
  return false;
}

static const char *push_reply(lua_State *lua, const char *reply);

static const char *push_aggregate(lua_State *lua, char type, int count, const char *rest) {
  lua_createtable(lua, type == '*' ? count : 0, 0);
  for (int index = 1; index <= count; index++) {
    if (type == '*') lua_pushinteger(lua, index);
    rest = push_reply(lua, rest);
    if (type == '%') rest = push_reply(lua, rest);
    if (type == '~') lua_pushboolean(lua, true);
    lua_rawset(lua, -3);
  }
  if (type != '*') kv_lua_wrap(lua, type == '%' ? "map" : "set");
  return rest;
}

// Returns the end of the reply, which comes from the parent and is therefore valid.
static const char *push_reply(lua_State *lua, const char *reply) {
  luaL_checkstack(lua, 4, "the reply is nested too deeply");
  const char *line = reply + 1, *end = line;
  while (*end != '\r') end++;
  const char *rest = end + 2;
  long long number = strchr(":$*~%", *reply) ? strtoll(line, NULL, 10) : 0;
  switch (*reply) {
  case '+':
  case '-':
    lua_pushlstring(lua, line, end - line);
    kv_lua_wrap(lua, *reply == '+' ? "ok" : "err");
    return rest;
  case ':': lua_pushnumber(lua, number); return rest;
  case '_': lua_pushnil(lua); return rest;
  case '#': lua_pushboolean(lua, *line == 't'); return rest;
  case ',':
    lua_pushnumber(lua, strtod(line, NULL));
    kv_lua_wrap(lua, "double");
    return rest;
  }
  if (number < 0) {
    lua_pushboolean(lua, false);
    return rest;
  }
  if (*reply != '$') return push_aggregate(lua, *reply, number, rest);
  lua_pushlstring(lua, rest, number);
  return rest + number + 2;
}

bool kv_lua_receive_value(lua_State *lua) {
  const char *reply = kv_lua_receive();
  push_reply(lua, reply);
  return *reply == '-';
}

// Writes the fewest digits that identify the number, in the notation that Valkey chooses.
static int format_shortest(double number, char text[static 40]) {
  int count = 0;
  do {
    snprintf(text, 40, "%.*e", count++, number);
  } while (strtod(text, NULL) != number);
  char *mark = strchr(text, 'e');
  int exponent = atoi(mark + 1), decimals = count - 1 - exponent;
  if (decimals > 0 && (decimals < 7 || abs(exponent) < 4)) {
    return snprintf(text, 40, "%.*f", decimals, number);
  }
  if (decimals > 0 || decimals < -7) return mark - text + sprintf(mark, "e%+d", exponent);
  int length = 0;
  for (char *digit = text; digit < mark; digit++) {
    if (*digit != '.') text[length++] = *digit;
  }
  memset(text + length, '0', -decimals);
  return length - decimals;
}

void kv_lua_put_number_text(double number) {
  char text[40];
  int length;
  if (!isfinite(number)) {
    length = snprintf(text, sizeof text, "%f", number);
  } else if (fabs(number) <= 0x1p62 && number == (long long)number) {
    length = snprintf(text, sizeof text, "%lld", (long long)number);
  } else {
    length = format_shortest(number, text);
  }
  kv_lua_put_string(text, length);
}

static void put_text(lua_State *lua, char type) {
  size_t count;
  const char *bytes = lua_tolstring(lua, -1, &count);
  kv_lua_put(type, 1);
  kv_lua_put_string(bytes, count);
}

static void put_aggregate(lua_State *lua, char type, int depth) {
  kv_lua_put(type, 1);
  size_t offset = kv_lua_put(0, 4);
  uint32_t count = 0;
  if (type == '*') {
    for (; lua_rawgeti(lua, -1, count + 1), !lua_isnil(lua, -1); count++) {
      kv_lua_put_value(lua, depth + 1);
    }
  } else {
    for (lua_pushnil(lua); lua_next(lua, -2); count++) {
      lua_pushvalue(lua, -2);
      kv_lua_put_value(lua, depth + 1);
      if (type == '%') {
        kv_lua_put_value(lua, depth + 1);
      } else {
        lua_pop(lua, 1);
      }
    }
  }
  kv_lua_patch_count(offset, count);
}

// Leaves the stack unchanged unless it has found a verbatim string, whose RESP3 content it pushes.
static bool push_verbatim(lua_State *lua) {
  int top = lua_gettop(lua);
  if (kv_lua_push_field(lua, "verbatim_string", LUA_TTABLE) &&
      kv_lua_push_field(lua, "format", LUA_TSTRING)) {
    char prefix[5];
    snprintf(prefix, sizeof prefix, "%-3.3s:", lua_tostring(lua, -1));
    lua_pushstring(lua, prefix);
    lua_pushvalue(lua, top + 1);
    if (kv_lua_push_field(lua, "string", LUA_TSTRING)) {
      lua_remove(lua, -2);
      lua_concat(lua, 2);
      return true;
    }
  }
  lua_settop(lua, top);
  return false;
}

// All access is raw, so no code of the script runs.
static void put_table(lua_State *lua, int depth) {
  if (kv_lua_push_field(lua, "err", LUA_TSTRING)) {
    put_text(lua, '-');
  } else if (kv_lua_push_field(lua, "ok", LUA_TSTRING)) {
    put_text(lua, '+');
  } else if (kv_lua_push_field(lua, "double", LUA_TNUMBER)) {
    double number = lua_tonumber(lua, -1);
    kv_lua_put(',', 1);
    if (number == 0 && signbit(number)) {
      kv_lua_put_string("-0", 2);
    } else {
      kv_lua_put_number_text(isnan(number) ? NAN : number);
    }
  } else if (kv_lua_push_field(lua, "big_number", LUA_TSTRING)) {
    put_text(lua, '(');
  } else if (push_verbatim(lua)) {
    put_text(lua, '=');
  } else if (kv_lua_push_field(lua, "map", LUA_TTABLE)) {
    put_aggregate(lua, '%', depth);
  } else {
    put_aggregate(lua, kv_lua_push_field(lua, "set", LUA_TTABLE) ? '~' : '*', depth);
  }
}

void kv_lua_put_value(lua_State *lua, int depth) {
  int top = lua_gettop(lua), type = lua_type(lua, -1);
  luaL_checkstack(lua, 8, "the result is nested too deeply");
  if (depth == KV_LUA_DEPTH) {
    lua_pushliteral(lua, "ERR reached lua stack limit");
    put_text(lua, '-');
  } else if (type == LUA_TSTRING) {
    put_text(lua, '$');
  } else if (type == LUA_TTABLE) {
    put_table(lua, depth);
  } else if (type == LUA_TBOOLEAN && kv_lua_is_resp3) {
    kv_lua_put('#', 1);
    kv_lua_put(lua_toboolean(lua, -1), 1);
  } else if (type == LUA_TNUMBER || (type == LUA_TBOOLEAN && lua_toboolean(lua, -1))) {
    double number = type == LUA_TNUMBER ? lua_tonumber(lua, -1) : 1;
    kv_lua_put(':', 1);
    // Valkey on x86-64 returns the minimum for a number that is out of range.
    kv_lua_put(fabs(number) < 0x1p63 ? (int64_t)number : INT64_MIN, 8);
  } else {
    kv_lua_put('_', 1);
  }
  lua_settop(lua, top - 1);
}
