// A child process that runs Lua scripts. It is the same program as its parent, so that a copy of
// that one file is complete. A constructor turns it into the interpreter before `main` runs.
//
// Each message is a u32 length and that many bytes. Numbers are big-endian, and a string is a
// u32 length and its bytes.
//
// The parent's messages are in RESP. A request is an array of the source, KEYS, ARGV, a random
// seed, and 1 to run the script or 0 to compile it only. The child's messages start with a
// `kv_lua_message`. A message goes through a mailbox if it can, and otherwise through a socket.
#pragma once
#include <stdbool.h>
#include <sys/types.h>

enum kv_lua_message {
  // u8 is RESP3, a u32 count, and the arguments as strings. The parent sends the command's reply.
  KV_LUA_CALL,
  // A string. The parent sends its SHA-1 digest.
  KV_LUA_DIGEST,
  // A value, which ends the request. It starts with its RESP3 type byte. An integer is an i64, a
  // boolean is a u8, and an aggregate has a u32 count of elements or pairs. Null has no content,
  // and every other type has a string.
  KV_LUA_RESULT,
  // A string with the compiler's error, which ends the request.
  KV_LUA_INVALID_SOURCE,
};

// The child exits at a limit, because a script could catch an error.
enum kv_lua_exit {
  KV_LUA_EXIT_UNCONFINED = 70,
  KV_LUA_EXIT_MEMORY,
  KV_LUA_EXIT_INSTRUCTIONS,
  KV_LUA_EXIT_MESSAGE_SIZE,
};

enum {
  KV_LUA_MEMORY_BYTES = 128 << 20,
  KV_LUA_INSTRUCTIONS = 100 * 1000 * 1000,
  // The limit of a message from the child.
  KV_LUA_MESSAGE_BYTES = 80 << 20,
  // An error replaces any value of a result that is nested more deeply.
  KV_LUA_DEPTH = 64,
  KV_LUA_MAILBOX_BYTES = 16 << 10,
  // A side watches its mailbox for this long before it sleeps on the socket.
  KV_LUA_WATCH_MICROSECONDS = 100,
};

// One process's view of the two mailboxes. Only mailbox.c uses the fields.
struct kv_lua_side {
  struct kv_lua_mailbox *incoming, *outgoing;
  bool is_watching;
  // The messages that are left of the current pause in watching, and the length of the next pause.
  int paused, pause;
};

// Returns false if the message has to go through the socket.
bool kv_lua_post(struct kv_lua_side *side, const void *bytes, size_t count, bool expects_reply);
// Returns the size of the reply, or 0 if it will come through the socket. `buffer` has at least
// KV_LUA_MAILBOX_BYTES.
size_t kv_lua_take(struct kv_lua_side *side, void *buffer);
void kv_lua_unmap(struct kv_lua_side *parent);

struct kv_lua_child {
  pid_t process;
  // Reads and writes fail with EAGAIN after the timeout.
  int socket;
  // The kernel kills the child when this descriptor is closed.
  int lifeline;
  // Measures the child's CPU time.
  clockid_t clock;
};

// Returns 0 or an error number. The timeout is less than a second.
int kv_lua_spawn(struct kv_lua_child *child, struct kv_lua_side *side, int timeout_milliseconds);

// Makes the kernel kill the process if the calling thread uses a system call that the interpreter
// does not need. It is declared here for tests, because no script can make such a call.
bool kv_lua_install_filter(void);
