internal import Glibc

/// A value shared between threads and guarded by a pthread mutex. This is the only mutex type in
/// the project.
///
/// `Synchronization.Mutex` is avoided because on Linux it passes a contended lock between threads
/// inside the kernel. The thread sanitizer cannot see that and reports false races.
@safe
@usableFromInline
package final class Locked<Value>: @unchecked Sendable {
  private let mutex: UnsafeMutablePointer<pthread_mutex_t>
  @usableFromInline var value: Value

  /// - Parameter isFair: If true, a released lock goes to a waiting thread, even if the releasing
  ///   thread tries to lock it again immediately. Each such handoff costs a system call.
  package init(_ value: sending Value, isFair: Bool = false) {
    self.value = value
    unsafe mutex = .allocate(capacity: 1)
    var attributes = pthread_mutexattr_t()
    var status = unsafe pthread_mutexattr_init(&attributes)
    precondition(status == 0, "pthread_mutexattr_init returned \(status)")
    if isFair {
      // The kernel hands a priority-inheritance mutex directly to a waiting thread.
      unsafe pthread_mutexattr_setprotocol(&attributes, Int32(PTHREAD_PRIO_INHERIT))
    }
    status = unsafe pthread_mutex_init(mutex, &attributes)
    precondition(status == 0, "pthread_mutex_init returned \(status)")
    unsafe pthread_mutexattr_destroy(&attributes)
  }

  deinit {
    unsafe pthread_mutex_destroy(mutex)
    unsafe mutex.deallocate()
  }

  /// Calls `body` with exclusive access to the value. The lock is not reentrant.
  @inlinable
  package func withLock<Result, Failure: Error>(
    _ body: (inout Value) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    lock()
    defer { unlock() }
    return try body(&value)
  }

  @usableFromInline func lock() {
    let status = unsafe pthread_mutex_lock(mutex)
    precondition(status == 0, "pthread_mutex_lock returned \(status)")
  }

  @usableFromInline func unlock() { unsafe pthread_mutex_unlock(mutex) }
}
