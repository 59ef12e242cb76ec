internal import CMalloc

/// Tunes glibc's allocator to retain freed memory. With each state flush, a busy node allocates and
/// frees several megabytes of memtables and cached log entries. By default glibc returns that
/// memory to the kernel each time. Allocating it again costs a system call and a page fault every
/// few KiB, about 5% of the event loop's time under a put workload.
enum ProcessMemory {
  /// Free bytes at the top of an arena above which memory is returned to the kernel.
  private static let trimThreshold: Int32 = 64 << 20
  /// Allocations of at least this many bytes get their own `mmap`. This is the highest value that
  /// glibc accepts, and it exceeds the size of RocksDB's memtable allocations.
  private static let mapThreshold: Int32 = 32 << 20
  /// The minimum number of bytes by which the main arena grows.
  private static let growth: Int32 = 1 << 20

  static func configure() {
    _ = mallopt(M_TRIM_THRESHOLD, trimThreshold)
    _ = mallopt(M_MMAP_THRESHOLD, mapThreshold)
    _ = mallopt(M_TOP_PAD, growth)
  }
}
