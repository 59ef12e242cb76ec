internal import Glibc
internal import Synchronization

/// Removes temporary files if the process exits or a signal terminates it.
enum TemporaryFiles {
  /// An element of a list that only grows, so that a signal handler can read it without a lock.
  @unsafe private struct Entry {
    let path: UnsafeMutablePointer<CChar>
    let next: UnsafeMutablePointer<Entry>?
  }

  private static let signals = [SIGHUP, SIGINT, SIGQUIT, SIGTERM]
  nonisolated(unsafe) private static let newest = unsafe Atomic<UnsafeMutablePointer<Entry>?>(nil)
  /// The number of threads that are creating a file. The removal waits for them.
  private static let creators = Atomic(0)
  private static let isEnding = Atomic(false)

  /// A signal that the process ignores, as under `nohup`, or that it handles stays as it is.
  static let handlers: Void = {
    // Initializing a static property is not safe in a signal handler, so do it now.
    _ = (creators.load(ordering: .relaxed), isEnding.load(ordering: .relaxed))
    _ = unsafe newest.load(ordering: .relaxed)
    InterruptionNote.prepare()
    atexit { TemporaryFiles.removeAll() }
    for number in signals {
      let previous = signal(number) { number in
        TemporaryFiles.removeAll()
        InterruptionNote.write()
        signal(number, SIG_DFL)
        raise(number)
      }
      if let previous { signal(number, previous) }
    }
  }()

  /// Calls `body` to create a file at `path`, which must be specific to this process.
  static func create<Result>(_ path: String, _ body: () -> Result) -> Result {
    handlers
    register(path)
    // The handler waits for this thread, so it must not run on it.
    var blocked = sigset_t()
    var previous = sigset_t()
    for number in signals { unsafe sigaddset(&blocked, number) }
    unsafe pthread_sigmask(SIG_BLOCK, &blocked, &previous)
    creators.add(1, ordering: .sequentiallyConsistent)
    guard !isEnding.load(ordering: .sequentiallyConsistent) else {
      creators.subtract(1, ordering: .sequentiallyConsistent)
      while true { pause() }
    }
    let result = body()
    creators.subtract(1, ordering: .sequentiallyConsistent)
    unsafe pthread_sigmask(SIG_SETMASK, &previous, nil)
    return result
  }

  private static func register(_ path: String) {
    var known = unsafe newest.load(ordering: .acquiring)
    while let entry = unsafe known?.pointee {
      if unsafe strcmp(entry.path, path) == 0 { return }
      unsafe known = entry.next
    }
    guard let copy = unsafe strdup(path) else { return }
    let entry = UnsafeMutablePointer<Entry>.allocate(capacity: 1)
    repeat {
      unsafe known = newest.load(ordering: .acquiring)
      unsafe entry.initialize(to: Entry(path: copy, next: known))
    } while unsafe !newest.compareExchange(expected: known, desired: entry, ordering: .releasing)
      .exchanged
  }

  private static func removeAll() {
    isEnding.store(true, ordering: .sequentiallyConsistent)
    while creators.load(ordering: .sequentiallyConsistent) > 0 { sched_yield() }
    var next = unsafe newest.load(ordering: .acquiring)
    while let entry = unsafe next?.pointee {
      unsafe unlink(entry.path)
      unsafe next = entry.next
    }
  }
}
