// Exposes statx(2), which Swift's Glibc module omits.
#include <linux/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// Gets a file's inode number, and its birth time in nanoseconds or 0 if the file system has none.
// Returns -1 if the system cannot report them through statx.
static inline int statx_origin(const char *path, unsigned long *inode, unsigned long *birth) {
  // This is AT_FDCWD.
  const int working_directory = -100;
  struct statx status;
  if (syscall(SYS_statx, working_directory, path, 0, STATX_INO | STATX_BTIME, &status) != 0) {
    return -1;
  }
  *inode = status.stx_ino;
  *birth = (status.stx_mask & STATX_BTIME)
      ? status.stx_btime.tv_sec * 1000000000UL + status.stx_btime.tv_nsec : 0;
  return 0;
}

// Returns the number of links to an open file, or -1 if the system cannot report it through statx.
static inline long statx_link_count(int descriptor) {
  // This is AT_EMPTY_PATH, which glibc defines only with _GNU_SOURCE.
  const int empty_path = 0x1000;
  struct statx status;
  if (syscall(SYS_statx, descriptor, "", empty_path, STATX_NLINK, &status) != 0) return -1;
  return (status.stx_mask & STATX_NLINK) ? (long)status.stx_nlink : -1;
}
