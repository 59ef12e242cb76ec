internal import CLuaSandbox
internal import Glibc
internal import KVBase
internal import KVRESP

/// A child process with one Lua state. It is killed when this object is released.
///
/// Only the thread that has taken it from the engine's pool may use it.
@safe final class LuaProcess: @unchecked Sendable {
  /// A read or write waits this long before the CPU time is checked again.
  private static var timeoutMilliseconds: Int32 { 50 }
  /// This limit ends a process that is stopped or gets no CPU time.
  private static var timeouts: Int32 { 300 }
  /// Reading the process's CPU time is a system call, so quick messages share one reading.
  private static var checkInterval: Duration { .milliseconds(1) }
  private static var headerBytes: Int { 4 }

  let user: String
  private let limits: LuaEngine.TimeLimits
  private var child = kv_lua_child()
  private var side: kv_lua_side
  /// Set once the process is reaped, after which its ID may belong to another process.
  private var waitStatus: Int32?
  private var buffer = [UInt8](repeating: 0, count: 64 << 10)
  /// The process's CPU time at the latest reading.
  private var processMicroseconds = 0
  /// The serving thread's CPU time at the latest reading.
  private var threadMicroseconds = 0
  /// The parts of that time that the script has used.
  private var served = (helpers: 0, commands: 0)
  /// The time for which the process has watched its mailbox during commands, and that of the latest
  /// command. It does not count as the script's.
  private var watched: (total: Int, latest: Int) = (0, 0)
  /// The process's CPU time at the start of the script, and the script's limit.
  private var microseconds = (start: 0, limit: 0)
  private var timeouts: Int32 = 0
  private var nextCheck: ContinuousClock.Instant?
  private var transferredAt: ContinuousClock.Instant = .now

  init(user: String, limits: LuaEngine.TimeLimits) throws(LuaFailure) {
    var child = kv_lua_child()
    var side = unsafe kv_lua_side()
    let error = unsafe kv_lua_spawn(&child, &side, Self.timeoutMilliseconds)
    guard error == 0 else {
      throw LuaFailure("cannot start the Lua process: \(unsafe String(cString: strerror(error)))")
    }
    self.user = user
    self.limits = limits
    self.child = child
    unsafe self.side = side
  }

  deinit {
    _ = end()
    close(child.socket)
    close(child.lifeline)
    unsafe kv_lua_unmap(&side)
  }

  var isRunning: Bool {
    var status: Int32 = 0
    if waitStatus == nil, unsafe waitpid(child.process, &status, WNOHANG) != 0 {
      waitStatus = status
    }
    return waitStatus == nil
  }

  /// The CPU time since `resetLimits`, without the commands.
  var usedMicroseconds: Int {
    if waitStatus == nil, let time = Self.read(child.clock) { processMicroseconds = time }
    return max(0, processMicroseconds + served.helpers - microseconds.start - watched.total)
  }

  /// Returns microseconds.
  private static func read(_ clock: clockid_t) -> Int? {
    var time = timespec()
    guard unsafe clock_gettime(clock, &time) == 0 else { return nil }
    return time.tv_sec * 1_000_000 + time.tv_nsec / 1000
  }

  /// Must be called on the thread that runs the script.
  func resetLimits(spent: Int) {
    _ = takeThreadTime()
    served = (0, 0)
    watched = (0, 0)
    microseconds.start += usedMicroseconds
    microseconds.limit = limits.cpuMicroseconds - spent
    timeouts = 0
    nextCheck = nil
  }

  /// Counts the thread's time since the previous command or helper function.
  func countHelper() { served.helpers += takeThreadTime() }

  func countCommand() throws(LuaFailure) {
    let time: Int = takeThreadTime()
    served.commands += time
    // The thread's time includes its wait for the call, during which the script has run.
    let elapsed = Int((.now - transferredAt) / .microseconds(1))
    watched.latest = min(time, elapsed, Int(KV_LUA_WATCH_MICROSECONDS))
    guard served.commands > limits.commandMicroseconds else { return }
    throw LuaFailure(
      "the script's commands exceeded their time limit of \(limits.commandMicroseconds / 1000) ms")
  }

  private func takeThreadTime() -> Int {
    let now = Self.read(CLOCK_THREAD_CPUTIME_ID) ?? threadMicroseconds
    defer { threadMicroseconds = now }
    return now - threadMicroseconds
  }

  func send(_ value: RESPValue, isRESP3: Bool = false) throws(LuaFailure) {
    var message = [UInt8](repeating: 0, count: Self.headerBytes)
    value.encode(into: &message, isRESP3: isRESP3)
    let length = message.count - Self.headerBytes
    for index in 0..<Self.headerBytes {
      message[index] = UInt8(truncatingIfNeeded: length >> (24 - 8 * index))
    }
    defer { watched.latest = 0 }
    guard unsafe !kv_lua_post(&side, message, message.count, true) else {
      watched.total += watched.latest
      return
    }
    var sent = 0
    while sent < message.count {
      sent += try transferred(
        unsafe message[sent...].withUnsafeBytes {
          unsafe Glibc.send(child.socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
        })
    }
  }

  func receive() throws(LuaFailure) -> Bytes {
    var message = [UInt8]()
    var total = Self.headerBytes
    while message.count < total {
      let capacity = buffer.count
      let posted: Int = unsafe kv_lua_take(&side, &buffer)
      let count = try unsafe transferred(
        posted > 0 ? posted : recv(child.socket, &buffer, capacity, 0))
      message += buffer[..<count]
      guard message.count >= Self.headerBytes else { continue }
      total = Self.headerBytes + Int(Bytes(message).load(UInt32.self, at: 0))
      guard total <= KV_LUA_MESSAGE_BYTES else { throw .messageSize }
    }
    // The decoder rejects any bytes after the end of the message.
    return Bytes(message)[Self.headerBytes..<message.count]
  }

  /// Checks the result of a read or write and the time limits. Returns the number of bytes.
  private func transferred(_ result: Int) throws(LuaFailure) -> Int {
    let error = result < 0 ? errno : 0
    guard result > 0 || error == EAGAIN || error == EINTR else {
      throw LuaFailure(waitStatus: end())
    }
    if error == EAGAIN { timeouts += 1 }
    let now: ContinuousClock.Instant = .now
    transferredAt = now
    if let nextCheck, now < nextCheck { return max(result, 0) }
    nextCheck = now + Self.checkInterval
    guard usedMicroseconds <= microseconds.limit else {
      throw LuaFailure("the script exceeded its time limit of \(limits.cpuMicroseconds / 1000) ms")
    }
    guard timeouts < Self.timeouts else {
      throw LuaFailure("the Lua process stalled for \(timeouts * Self.timeoutMilliseconds) ms")
    }
    return max(result, 0)
  }

  /// Returns the wait status. The signal does not change that of a process that is exiting.
  private func end() -> Int32 {
    _ = usedMicroseconds
    if isRunning {
      var status: Int32 = 0
      kill(child.process, SIGKILL)
      while unsafe waitpid(child.process, &status, 0) < 0, errno == EINTR {}
      waitStatus = status
    }
    return waitStatus ?? 0
  }
}
