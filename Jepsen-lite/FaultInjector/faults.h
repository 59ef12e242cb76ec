// Internal declarations shared by the source files of the fault library.
#ifndef FAULTS_H
#define FAULTS_H

#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "fault_control.h"

// Export only the interposed functions, because the program may define the same helper names.
#pragma GCC visibility push(hidden)

// Returns the next definition of a function in load order, normally libc's. The lookup is lazy
// because other libraries may call an interposed function before this library's constructor runs.
void *faults_find(const char *name);
void *faults_find_version(const char *name, const char *version);

#define REAL(name)                                                                     \
  ({                                                                                   \
    static __typeof__(&name) real_found;                                               \
    __typeof__(&name) real_now = __atomic_load_n(&real_found, __ATOMIC_RELAXED);       \
    if (real_now == NULL) {                                                            \
      real_now = (__typeof__(&name))faults_find(#name);                                \
      __atomic_store_n(&real_found, real_now, __ATOMIC_RELAXED);                       \
    }                                                                                  \
    real_now;                                                                          \
  })

// control.c

/// The mapped control file, or NULL if the library is inactive in this process.
extern uint64_t *faults_words;
/// Nonzero while the thread is executing inside the library. Nested calls, including calls from a
/// signal handler that interrupts the thread, go directly to libc.
extern __thread int faults_depth __attribute__((tls_model("initial-exec"), visibility("hidden")));

static inline bool faults_active(void) {
  return __atomic_load_n(&faults_words, __ATOMIC_ACQUIRE) != NULL && faults_depth == 0;
}

static inline uint64_t setting(enum fault_word word) { return fault_load(faults_words, word); }
static inline void count(enum fault_word word) { fault_add(faults_words, word, 1); }

/// Counts an operation on a tracked file if the calling thread is FAULT_WATCHED_THREAD.
static inline void note_work(void) {
  uint64_t watched = setting(FAULT_WATCHED_THREAD);
  if (watched != 0 && watched == (uint64_t)gettid()) count(FAULT_WATCHED_CALLS);
}

bool pattern_matches(enum fault_pattern pattern, const char *path);
/// Returns a pseudorandom number. Nothing depends on its statistical quality.
uint64_t roughly_random(void);
/// Reads CLOCK_MONOTONIC without any injected fault.
uint64_t real_monotonic(void);
/// Reads the given clock without any injected fault.
uint64_t real_clock(clockid_t clock);

// files.c

/// A tracked file: a regular file or directory under the root (the node's data directory),
/// identified by its inode.
struct file {
  struct file *next;
  uint64_t device, inode;
  bool is_directory;
  /// Held while a write is journaled and performed, and briefly when a sync starts. This ensures
  /// that a sync makes durable only the writes that completed before it started.
  pthread_mutex_t lock;
  /// Protected by `lock`.
  char *path;
  // Linked list of this file's undo records: the journal offsets of the first and last record (0 if
  // the list is empty), and the number of records. Protected by the journal lock.
  uint64_t first, last, records;
  /// The undo journal's next sequence number at the start of this file's latest sync. Records with
  /// lower numbers may be covered by a sync that has already started.
  uint64_t sync_begun;
};

void files_start(const char *root);
bool is_below_root(const char *path);
/// Returns the tracked file that a descriptor refers to, or NULL if the file is not tracked.
struct file *file_of(int descriptor);
/// Looks up a tracked file by inode. Creates a missing entry if `make` is true.
struct file *file_by_inode(uint64_t device, uint64_t inode, bool make);
/// Calls `body` for every file that has ever been tracked.
void for_each_file(void (*body)(struct file *, void *), void *context);
/// Registers a newly opened descriptor. Returns its file, or NULL if the file is not tracked.
struct file *note_opened(int descriptor, int flags);
void note_closed(int descriptor);
void note_copied(int from, int to);
bool appends(int descriptor);
bool syncs_each_write(int descriptor);
void set_path(struct file *file, const char *path);
bool file_matches(struct file *file, enum fault_pattern pattern);

/// The canonical path of a directory entry and the inode of its parent directory. find_place
/// returns false if the parent is outside the node's data directory.
struct place {
  char path[PATH_MAX];
  uint64_t device, directory;
};
bool find_place(int directory, const char *path, struct place *place);

// journal.c

bool journal_start(const char *folder, uint64_t capacity);
/// Records that `length` bytes at `offset` are about to be overwritten, or that the file is about
/// to be resized to `length`. The caller holds the file's lock. Returns the record's sequence
/// number, or 0 if the journal is full.
uint64_t journal_write(struct file *file, int descriptor, uint64_t offset, uint64_t length,
                       uint64_t size);
uint64_t journal_resize(struct file *file, int descriptor, uint64_t length, uint64_t size);
/// Records a directory operation before it is performed. Returns the record's sequence number, or 0
/// if the journal is full.
uint64_t journal_name(enum fault_record_kind kind, const struct place *place,
                      const struct place *other, const char *kept);
/// Cancels the record of a directory operation that failed.
void journal_cancel_name(uint64_t sequence);
/// Returns a lower bound for the sequence numbers of all future records.
uint64_t journal_sequence(void);
/// Records the result of a sync. The sync covers the file's undo records for which low <= sequence
/// number < high.
void journal_synced(struct file *file, uint64_t low, uint64_t high, bool succeeded);
void journal_directory_synced(struct file *directory, uint64_t high);
/// Discards the records of an inode that was just created or deleted. They describe an earlier file
/// with the same inode number.
void journal_forget(uint64_t device, uint64_t inode);
/// Saves a file that is about to be unlinked or replaced by hard-linking it into the journal's
/// directory. Stores the link's name in `kept`, or "" if nothing was saved.
void journal_keep(int directory, const char *path, char kept[32]);
void journal_drop_kept(const char *kept);

// names.c

/// Held while a directory operation is journaled and performed.
extern pthread_mutex_t names_lock;

// disk.c

void slow_down(struct file *file, bool is_sync);
/// Returns how many of the `length` bytes at `offset` may be written, and consumes their space.
uint64_t room_for(struct file *file, uint64_t offset, uint64_t length, uint64_t size);
bool may_make_files(const char *path);

#pragma GCC visibility pop

#endif
