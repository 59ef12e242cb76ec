internal import CLibUV

/// The base class for owners of a libuv handle: timers, listeners, connections and UDP sockets.
///
/// libuv owns the handle's memory from initialization until the close callback, which is the only
/// place that frees it. During that time the handle retains its owner. All state is confined to the
/// event loop's thread, and most entry points check this. That is why the class can be `Sendable`
/// despite its unsynchronized variables.
@safe
package class LoopHandle: @unchecked Sendable {
  package let loop: EventLoop
  /// The libuv handle. `nil` before `adopt` and after `releaseRaw`.
  private(set) var raw: UnsafeMutableRawPointer?
  /// Number of handles whose memory is not freed yet: the current handle and any that are still
  /// closing.
  private var unfreed = 0

  init(loop: EventLoop) {
    loop.checkCurrent()
    unsafe raw = nil
    self.loop = loop
  }

  func rawAs<Handle>(_ type: Handle.Type) -> UnsafeMutablePointer<Handle>? {
    unsafe raw?.assumingMemoryBound(to: type)
  }

  /// Allocates a handle and initializes it with `start`, which returns a libuv status. If the
  /// status is negative, the memory is freed and the owner has no handle.
  func adopt<Handle>(
    _ type: Handle.Type, start: (UnsafeMutablePointer<Handle>) -> Int32
  ) -> Int32 {
    precondition(unsafe raw == nil, "cannot create a libuv handle: this object already owns one")
    let memory = UnsafeMutablePointer<Handle>.allocate(capacity: 1)
    let status = unsafe start(memory)
    guard status >= 0 else {
      unsafe memory.deallocate()
      return status
    }
    unsafe raw = UnsafeMutableRawPointer(memory)
    unsafe uv_handle_set_data(
      rawAs(uv_handle_t.self), Unmanaged.passRetained(self).toOpaque())
    unfreed += 1
    loop.liveHandles += 1
    return status
  }

  /// Closes the handle. The owner then has no handle and may adopt another.
  func releaseRaw() {
    guard let closing = unsafe rawAs(uv_handle_t.self) else { return }
    unsafe raw = nil
    unsafe uv_close(closing, { unsafe LoopHandle.closed($0) })
  }

  /// Called on the event loop's thread after the last handle's memory has been freed.
  func didRelease() {}

  /// Called when the event loop is stopping. The owner must close its handle.
  func loopIsStopping() { releaseRaw() }

  private static func closed(_ handle: UnsafeMutablePointer<uv_handle_t>?) {
    guard let handle = unsafe handle, let data = unsafe uv_handle_get_data(handle) else { return }
    let owner = unsafe Unmanaged<LoopHandle>.fromOpaque(data).takeRetainedValue()
    unsafe UnsafeMutableRawPointer(handle).deallocate()
    owner.loop.liveHandles -= 1
    owner.unfreed -= 1
    owner.loop.noteWork()
    if unsafe owner.unfreed == 0 && owner.raw == nil { owner.didRelease() }
  }
}
