internal import CMalloc
internal import Glibc
internal import KVFiles
internal import KVLoop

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
  /// The growth of the resident memory after which the free pages inside the arenas are released.
  private static let growthPerTrim = 64 << 20
  /// Starts the trimming once per process.
  private static let trimming = NamedThread(name: "kv-trim") { trimAfterGrowth() }

  static func configure() {
    _ = mallopt(M_TRIM_THRESHOLD, trimThreshold)
    _ = mallopt(M_MMAP_THRESHOLD, mapThreshold)
    _ = mallopt(M_TOP_PAD, growth)
    _ = trimming
  }

  /// Each thread allocates from its own arena, and glibc keeps the free pages inside an arena. The
  /// peaks of all threads would therefore add up, even if they occur at different times.
  private static func trimAfterGrowth() {
    var lowest = 0
    while true {
      usleep(250_000)
      let bytes = residentBytes ?? lowest
      lowest = min(bytes, lowest)
      guard bytes > lowest + growthPerTrim else { continue }
      _ = malloc_trim(0)
      lowest = residentBytes ?? bytes
    }
  }

  /// Derived from the second field of `statm`, or `nil` if that file cannot be read.
  static var residentBytes: Int? {
    guard let bytes = try? Files.read("/proc/self/statm", limit: 256) else { return nil }
    return String(decoding: bytes, as: UTF8.self).split(separator: " ").dropFirst().first
      .flatMap { Int($0) }.map { $0 * Int(getpagesize()) }
  }
}
