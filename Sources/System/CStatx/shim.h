// Exposes statx(2), which Swift's Glibc module omits.
#include <linux/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// Returns the number of links to an open file, or -1 if the system cannot report it through statx.
static inline long statx_link_count(int descriptor) {
  // This is AT_EMPTY_PATH, which glibc defines only with _GNU_SOURCE.
  const int empty_path = 0x1000;
  struct statx status;
  if (syscall(SYS_statx, descriptor, "", empty_path, STATX_NLINK, &status) != 0) return -1;
  return (status.stx_mask & STATX_NLINK) ? (long)status.stx_nlink : -1;
}
