internal import Dispatch
internal import Glibc

/// Enforces a memory limit by sampling the process's memory from another thread. Sampling covers
/// reading, every model and the reduction of a witness, without accounting in any of them.
final class MemoryMonitor {
  /// Memory for the reader's buffers, which does not count towards the limit.
  private static let allowanceBytes = 4 << 20
  private static let interval = DispatchTimeInterval.milliseconds(2)

  private let queue = DispatchQueue(label: "memory monitor")
  private let timer: any DispatchSourceTimer
  private let baselineBytes = MemoryMonitor.residentBytes() + MemoryMonitor.allowanceBytes

  /// Calls `exceeded` if the process grows by more than `limitBytes`. `exceeded` must end the
  /// process.
  init(limitBytes: Int, exceeded: @escaping @Sendable () -> Never) {
    timer = DispatchSource.makeTimerSource(queue: queue)
    timer.schedule(deadline: .now(), repeating: Self.interval)
    timer.setEventHandler { @Sendable [baselineBytes] in
      if MemoryMonitor.residentBytes() - baselineBytes > limitBytes { exceeded() }
    }
    timer.activate()
  }

  /// The memory that counts towards the limit.
  var usedBytes: Int { max(0, Self.residentBytes() - baselineBytes) }

  /// `exceeded` is not called after this function returns.
  func stop() { queue.sync { timer.cancel() } }

  static var physicalBytes: Int { sysconf(Int32(_SC_PHYS_PAGES)) * pageBytes }

  private static var pageBytes: Int { sysconf(Int32(_SC_PAGESIZE)) }

  /// Returns the resident memory that is not backed by files. Without `/proc`, returns the peak
  /// resident memory.
  private static func residentBytes() -> Int {
    let descriptor = unsafe open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
    defer { if descriptor >= 0 { close(descriptor) } }
    var buffer = [UInt8](repeating: 0, count: 128)
    let count = unsafe read(descriptor, &buffer, buffer.count)
    // The first three numbers are the total, the resident and the file-backed pages.
    let pages = buffer.prefix(max(0, count)).split(separator: UInt8(ascii: " "))
      .compactMap { Int(String(decoding: $0, as: UTF8.self)) }
    if pages.count >= 3 { return (pages[1] - pages[2]) * pageBytes }
    var usage = rusage()
    unsafe getrusage(RUSAGE_SELF.rawValue, &usage)
    return usage.ru_maxrss << 10
  }
}
