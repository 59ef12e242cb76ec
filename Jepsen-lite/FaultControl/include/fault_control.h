// Data structures shared by the harness and the fault library, which is preloaded into each node.
//
// The control file is an array of 64-bit words that both sides map. The harness writes the
// settings. The library writes the counters, which prove that a fault took effect. Signed values
// are stored as two's complement.
//
// The journal is an undo log that the library maps. Its records describe how to roll the node's
// files back to their durable state. The harness reads the journal after the process has died.
//
// Both are in-memory files owned by the harness, so they add no load to the disk under test.
#ifndef FAULT_CONTROL_H
#define FAULT_CONTROL_H

#include <stdint.h>

#define FAULT_CONTROL_MAGIC 0x4b56464c54435452ull
#define FAULT_CONTROL_VERSION 3

/// Size of the control file in bytes. The file holds the 64-bit settings and counters, followed by
/// the path patterns.
#define FAULT_CONTROL_SIZE 8192
#define FAULT_PATTERNS_OFFSET 4096
/// Size of one path pattern in bytes, including the terminating NUL.
#define FAULT_PATTERN_SIZE 256

/// A pattern limits a fault to the paths that contain it as a substring. An empty pattern matches
/// every file under the root (the node's data directory).
enum fault_pattern {
  FAULT_PATTERN_SYNC,
  FAULT_PATTERN_LIE,
  FAULT_PATTERN_SPACE,
  FAULT_PATTERN_SLOW,
  FAULT_PATTERN_READ,
  FAULT_PATTERN_COUNT
};

enum fault_word {
  FAULT_MAGIC,
  FAULT_VERSION,
  /// PID of the last process that claimed the control file and the undo journal, or 0 if none has.
  FAULT_OWNER,
  /// Number of processes that have loaded the library and claimed this control file.
  FAULT_LOADS,
  /// Capacity in bytes of each of the undo journal's two halves. Compaction copies the live records
  /// from one half to the other.
  FAULT_JOURNAL_LIMIT,

  // Disk settings.
  /// Number of upcoming syncs that fail with EIO.
  FAULT_SYNC_FAILURES,
  /// If nonzero, syncs report success without syncing.
  FAULT_SYNC_LIES,
  /// Full-disk simulation. 0: off. 1: only writes that grow a file consume FAULT_SPACE_LEFT. 2:
  /// every written byte consumes it.
  FAULT_SPACE_MODE,
  FAULT_SPACE_LEFT,
  FAULT_WRITE_DELAY_NS,
  FAULT_SYNC_DELAY_NS,
  FAULT_DELAY_JITTER_NS,
  /// Ends of the sync stall and of the write stall. Syncs or writes block until the real
  /// CLOCK_MONOTONIC reaches the corresponding time.
  FAULT_SYNC_STALL_UNTIL,
  FAULT_WRITE_STALL_UNTIL,
  /// Number of reads per million that return data with one flipped bit.
  FAULT_READ_FLIPS_PPM,
  /// Delay added to each read.
  FAULT_READ_DELAY_NS,
  /// ID of the thread whose file operations are counted in FAULT_WATCHED_CALLS, or 0 for none.
  FAULT_WATCHED_THREAD,

  // Clock settings, protected by a seqlock: the sequence number is odd during an update.
  FAULT_CLOCK_SEQUENCE,
  FAULT_CLOCK_ACTIVE,
  /// Offset added to CLOCK_REALTIME.
  FAULT_WALL_OFFSET_NS,
  /// Additional offset applied to CLOCK_REALTIME in alternate periods, so that the clock jumps back
  /// and forth.
  FAULT_STROBE_OFFSET_NS,
  FAULT_STROBE_PERIOD_NS,
  /// Drift of the monotonic clocks, which return:
  /// real + shift + (real CLOCK_MONOTONIC - anchor) x rate / 1,000,000.
  FAULT_RATE_ANCHOR_NS,
  FAULT_RATE_SHIFT_NS,
  FAULT_RATE_PPM,
  /// Whether relative timeouts (epoll_wait, poll, sleeps) and monotonic deadlines are scaled by the
  /// clock rate.
  FAULT_SCALE_WAITS,

  FAULT_COUNTERS = 64,
  FAULT_WRITES = FAULT_COUNTERS,
  FAULT_BYTES_WRITTEN,
  FAULT_SYNCS,
  FAULT_DIRECTORY_SYNCS,
  FAULT_NAME_CHANGES,
  FAULT_SYNCS_FAILED,
  FAULT_SYNCS_LIED,
  FAULT_SPACE_REFUSALS,
  FAULT_DELAYS,
  FAULT_DELAY_TOTAL_NS,
  /// Number of calls currently blocked by a stall, and the total number ever blocked.
  FAULT_STALLED_NOW,
  FAULT_STALLS,
  FAULT_READS,
  FAULT_READS_FLIPPED,
  FAULT_READS_DELAYED,
  FAULT_WALL_READS,
  FAULT_MONOTONIC_READS,
  /// Number of reads of the wall clock, CLOCK_MONOTONIC or CLOCK_BOOTTIME while any clock fault was
  /// active.
  FAULT_CLOCK_READS_CHANGED,
  /// The last reading of each clock during a clock fault: the value returned to the program (SHOWN)
  /// and the real time at that moment (REAL).
  FAULT_LAST_WALL_SHOWN,
  FAULT_LAST_WALL_REAL,
  FAULT_LAST_MONOTONIC_SHOWN,
  FAULT_LAST_MONOTONIC_REAL,
  FAULT_LAST_BOOT_SHOWN,
  FAULT_LAST_BOOT_REAL,
  FAULT_WAITS_CHANGED,
  // Counters of file changes that the undo journal could not track. If any counter is nonzero, a
  // simulated power loss may be inexact.
  FAULT_JOURNAL_OVERFLOWS,
  FAULT_SHARED_MAPPINGS,
  FAULT_UNTRACKED_WRITES,
  FAULT_UNTRACKED_NAMES,
  /// Bytes of the undo journal that are in use, and the number of times it has been compacted.
  FAULT_JOURNAL_BYTES,
  FAULT_COMPACTIONS,
  FAULT_WATCHED_CALLS,
  FAULT_WORDS
};

#define FAULT_JOURNAL_MAGIC 0x4b56464c544a524eull
/// Size of the undo journal's header in bytes. The header is followed by two equal record areas
/// (halves), of which one is active at a time.
#define FAULT_JOURNAL_HEADER 4096

enum fault_journal_word {
  FAULT_JOURNAL_MAGIC_WORD,
  FAULT_JOURNAL_VERSION,
  FAULT_JOURNAL_CAPACITY,
  /// Which of the journal's two record areas (halves) is in use: 0 or 1.
  FAULT_JOURNAL_ACTIVE,
  FAULT_JOURNAL_TAIL_0,
  FAULT_JOURNAL_TAIL_1,
  FAULT_JOURNAL_NEXT_SEQUENCE,
  FAULT_JOURNAL_NEXT_KEPT
};

enum fault_record_kind {
  /// A write to a file. The payload holds the overwritten bytes.
  FAULT_RECORD_WRITE = 1,
  /// A change of a file's size. The payload holds the bytes that were truncated, if any.
  FAULT_RECORD_RESIZE,
  // Directory operations. The payload holds three NUL-terminated strings: the path, the new path,
  // and the name under which a removed or replaced file was saved.
  FAULT_RECORD_CREATE,
  FAULT_RECORD_UNLINK,
  FAULT_RECORD_RENAME,
  FAULT_RECORD_LINK,
  FAULT_RECORD_MAKE_DIRECTORY,
  FAULT_RECORD_REMOVE_DIRECTORY
};

enum fault_record_state {
  /// Not synced yet.
  FAULT_RECORD_PENDING = 1,
  /// The sync that covered this change failed, so the change never becomes durable.
  FAULT_RECORD_FAILED,
  /// Synced, but the record is kept because an older change to the same file is not durable. A
  /// rollback undoes both changes and then reapplies the synced change.
  FAULT_RECORD_DURABLE,
  /// There is nothing to undo: the change is durable or never happened, or its file is gone.
  FAULT_RECORD_DEAD
};

/// Header of a journal record. Its size is a multiple of 8 bytes. The payload follows and is padded
/// to a multiple of 8 bytes.
struct fault_record {
  uint32_t size;
  uint16_t kind;
  uint16_t state;
  uint64_t sequence;
  uint64_t device;
  /// Inode of the file or, for a directory operation, of the parent directory.
  uint64_t inode;
  /// For a directory operation: inode of the directory that contains the new path.
  uint64_t other_inode;
  uint64_t offset;
  /// Number of bytes written, or the new file size.
  uint64_t length;
  uint64_t old_size;
  uint64_t payload;
  /// Offset of the next record in the same list. Only the library uses this field.
  uint64_t next;
};

/// Creates an in-memory file that exists as long as any process has it open or mapped. Returns its
/// descriptor, or -1 on failure or if the platform has no such files.
int fault_make_memory(const char *name);

// Atomic accessors for the shared words, which both sides may read and write at any time.

static inline uint64_t fault_load(const uint64_t *words, int word) {
  return __atomic_load_n(words + word, __ATOMIC_ACQUIRE);
}

static inline void fault_store(uint64_t *words, int word, uint64_t value) {
  __atomic_store_n(words + word, value, __ATOMIC_RELEASE);
}

static inline uint64_t fault_add(uint64_t *words, int word, uint64_t value) {
  return __atomic_fetch_add(words + word, value, __ATOMIC_RELAXED);
}

/// Subtracts up to `wanted` from a word without going below zero. Returns the amount subtracted.
static inline uint64_t fault_take(uint64_t *words, int word, uint64_t wanted) {
  uint64_t held = __atomic_load_n(words + word, __ATOMIC_RELAXED);
  for (;;) {
    uint64_t taken = held < wanted ? held : wanted;
    if (taken == 0) return 0;
    if (__atomic_compare_exchange_n(words + word, &held, held - taken, 0, __ATOMIC_ACQ_REL,
                                    __ATOMIC_RELAXED))
      return taken;
  }
}

#endif
