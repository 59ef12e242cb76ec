// The child's end of the socket. The two sides take turns, so a read never spans two messages.
#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "child.h"

enum { HEADER_BYTES = 4, INPUT_BYTES = 64 << 10, OUTPUT_BYTES = 1 << 20 };

struct kv_lua_side kv_lua_child_side;
static char *output, *input;
static size_t output_count, output_capacity, input_capacity;

static char *resize(char *buffer, size_t bytes) {
  buffer = realloc(buffer, bytes);
  if (buffer == NULL) _exit(KV_LUA_EXIT_MEMORY);
  return buffer;
}

static void append(const void *bytes, size_t count) {
  if (count > KV_LUA_MESSAGE_BYTES - output_count) _exit(KV_LUA_EXIT_MESSAGE_SIZE);
  if (output_count + count > output_capacity) {
    output = resize(output, output_capacity = output_count + count + output_capacity / 4);
  }
  memcpy(output + output_count, bytes, count);
  output_count += count;
}

void kv_lua_begin(enum kv_lua_message kind) {
  if (output == NULL) output = resize(NULL, output_capacity = OUTPUT_BYTES);
  output_count = HEADER_BYTES;
  kv_lua_put(kind, 1);
}

size_t kv_lua_put(uint64_t number, int bytes) {
  number = htobe64(number << (64 - 8 * bytes));
  append(&number, bytes);
  return output_count - bytes;
}

void kv_lua_put_string(const char *bytes, size_t count) {
  kv_lua_put(count, 4);
  append(bytes, count);
}

void kv_lua_patch_count(size_t offset, uint32_t count) {
  count = htobe32(count);
  memcpy(output + offset, &count, sizeof count);
}

void kv_lua_send(void) {
  kv_lua_patch_count(0, output_count - HEADER_BYTES);
  bool expects_reply = output[HEADER_BYTES] == KV_LUA_CALL || output[HEADER_BYTES] == KV_LUA_DIGEST;
  bool is_posted = kv_lua_post(&kv_lua_child_side, output, output_count, expects_reply);
  for (size_t sent = 0; !is_posted && sent < output_count;) {
    ssize_t count = write(SOCKET_DESCRIPTOR, output + sent, output_count - sent);
    if (count <= 0) _exit(EXIT_FAILURE);
    sent += count;
  }
  if (output_capacity != OUTPUT_BYTES) output = resize(output, output_capacity = OUTPUT_BYTES);
}

const char *kv_lua_receive(void) {
  if (input_capacity != INPUT_BYTES) input = resize(input, input_capacity = INPUT_BYTES);
  if (kv_lua_take(&kv_lua_child_side, input) > 0) return input + HEADER_BYTES;
  for (size_t received = 0, total = HEADER_BYTES; received < total;) {
    ssize_t count = read(SOCKET_DESCRIPTOR, input + received, input_capacity - received);
    if (count <= 0) _exit(EXIT_FAILURE);
    received += count;
    if (received < HEADER_BYTES) continue;
    uint32_t length;
    memcpy(&length, input, sizeof length);
    total = HEADER_BYTES + (size_t)be32toh(length);
    if (total > input_capacity) input = resize(input, input_capacity = total);
  }
  return input + HEADER_BYTES;
}
