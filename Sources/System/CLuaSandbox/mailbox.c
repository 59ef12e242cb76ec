// Passes a small message through shared memory if its receiver is watching for it. That saves two
// socket calls and the receiver's sleep, which together cost more than a typical command.
#include <sched.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

#include "child.h"

// Only the receiver changes a state to IDLE or WATCHING, and the sender changes WATCHING to FULL.
// Both leave WATCHING with a compare-and-swap, so they agree on the mailbox or the socket.
enum { IDLE, WATCHING, FULL };

// After each successive miss, a side sleeps at once for twice as many messages, up to this number.
enum { LONGEST_PAUSE = 64 };

struct kv_lua_mailbox {
  _Alignas(64) atomic_uint state;
  atomic_uint count;
  char bytes[KV_LUA_MAILBOX_BYTES];
};

const size_t kv_lua_shared_bytes = 2 * sizeof(struct kv_lua_mailbox);

bool kv_lua_map(struct kv_lua_side *side, int memory, bool is_child) {
  struct kv_lua_mailbox *pair =
      mmap(NULL, kv_lua_shared_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, memory, 0);
  if (pair == MAP_FAILED) return false;
  *side = (struct kv_lua_side){.incoming = &pair[is_child], .outgoing = &pair[!is_child]};
  return true;
}

void kv_lua_unmap(struct kv_lua_side *parent) { munmap(parent->incoming, kv_lua_shared_bytes); }

bool kv_lua_post(struct kv_lua_side *side, const void *bytes, size_t count, bool expects_reply) {
  if (expects_reply && side->paused > 0) side->paused--;
  side->is_watching = expects_reply && side->paused == 0;
  atomic_store(&side->incoming->state, side->is_watching ? WATCHING : IDLE);
  unsigned expected = WATCHING;
  if (count > KV_LUA_MAILBOX_BYTES || atomic_load(&side->outgoing->state) != expected) return false;
  memcpy(side->outgoing->bytes, bytes, count);
  atomic_store(&side->outgoing->count, count);
  return atomic_compare_exchange_strong(&side->outgoing->state, &expected, FULL);
}

static int64_t microseconds(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

size_t kv_lua_take(struct kv_lua_side *side, void *buffer) {
  if (!side->is_watching) return 0;
  side->is_watching = false;
  struct kv_lua_mailbox *mailbox = side->incoming;
  int64_t end = microseconds() + KV_LUA_WATCH_MICROSECONDS;
  // The sender may be waiting for this core.
  while (atomic_load(&mailbox->state) == WATCHING && microseconds() < end) sched_yield();
  unsigned expected = WATCHING;
  if (atomic_compare_exchange_strong(&mailbox->state, &expected, IDLE)) {
    side->paused = side->pause;
    if (side->pause < LONGEST_PAUSE) side->pause = side->pause ? 2 * side->pause : 1;
    return 0;
  }
  side->pause = 0;
  // The parent does not trust the child, so it reads the count once and checks it.
  size_t count = atomic_load(&mailbox->count);
  if (count > KV_LUA_MAILBOX_BYTES) return 0;
  memcpy(buffer, mailbox->bytes, count);
  return count;
}
