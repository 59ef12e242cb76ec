import Foundation
import KVAccess
import KVBase
import KVCommand
import KVFrontEnd
import KVLoop
import KVRedis
import KVTLS
import Testing

/// A server whose front end has no cluster, so every command on stored data fails.
final class RedisFixture {
  private let policy = Locked(AccessPolicy(AccessTable(), .off))
  private let server: RedisServer

  var address: HostPort { server.address }

  init(
    requiresTLS: Bool = false, endpoints: [String] = [],
    _ adjust: (inout RedisLimits) -> Void = { _ in }
  ) throws {
    var limits = RedisLimits()
    adjust(&limits)
    let node = FrontEnd.Node(endpoints: endpoints, policy: { [policy] in policy.withLock { $0 } })
    server = try RedisServer(
      on: HostPort(host: "127.0.0.1", port: 0), frontEnd: FrontEnd(node), keyspace: "redis",
      requiresTLS: requiresTLS, limits: limits)
  }

  deinit { server.stop() }

  /// The token of the user `NAME` is `NAME-token`.
  func setUsers(_ names: [String], _ enforcement: AccessPolicy.Enforcement = .on) {
    var table = AccessTable()
    table.users = names.map {
      User(name: $0, tokens: [TokenRecord(hash: Crypto.sha256(Bytes("\($0)-token")))])
    }
    policy.withLock { [table] in $0 = AccessPolicy(table, enforcement) }
  }

  func connect() throws -> RedisSocket { try RedisSocket(self, port: server.address.port) }
}

/// A client that sends exactly the given text. It keeps its server running.
final class RedisSocket {
  private let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
  private let fixture: RedisFixture
  private var received: [UInt8] = []
  private var hasEnded = false

  fileprivate init(_ fixture: RedisFixture, port: UInt16) throws {
    self.fixture = fixture
    let address = sockaddr_in(
      sin_family: sa_family_t(AF_INET), sin_port: port.bigEndian,
      sin_addr: in_addr(s_addr: UInt32(0x7F00_0001).bigEndian), sin_zero: (0, 0, 0, 0, 0, 0, 0, 0))
    let status = unsafe withUnsafeBytes(of: address) {
      unsafe connect(
        descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
    }
    try #require(status == 0)
  }

  deinit { close(descriptor) }

  /// Sends all of `text` without reading, unless the server closes the connection.
  func write(_ text: String) async throws {
    var rest = Array(text.utf8)[...]
    try await poll {
      let count = unsafe rest.withUnsafeBytes {
        unsafe send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
      }
      guard count >= 0 else { return errno != EAGAIN }
      rest = rest.dropFirst(count)
      return rest.isEmpty
    }
  }

  func endInput() { shutdown(descriptor, Int32(SHUT_WR)) }

  /// Sends inline commands, and returns the next `count` lines or those before the end.
  func call(_ commands: String..., lines count: Int? = nil) async throws -> [String] {
    try await write(commands.map { $0 + "\r\n" }.joined())
    var lines: [String] = []
    while lines.count < count ?? commands.count {
      try await poll { receive() || received.contains(10) }
      guard let end = received.firstIndex(of: 10) else { break }
      lines.append(String(decoding: received[..<end].filter { $0 != 13 }, as: UTF8.self))
      received.removeSubrange(...end)
    }
    return lines
  }

  /// Returns everything that arrives until the server closes the connection.
  func readToEnd() async throws -> String {
    try await poll(receive)
    return String(decoding: received, as: UTF8.self)
  }

  /// Returns whether the connection has ended.
  private func receive() -> Bool {
    var buffer = [UInt8](repeating: 0, count: 1 << 16)
    while !hasEnded {
      let count = unsafe recv(descriptor, &buffer, 1 << 16, Int32(MSG_DONTWAIT))
      if count < 0, errno == EAGAIN { break }
      if count > 0 { received += buffer[..<count] } else { hasEnded = true }
    }
    return hasEnded
  }

  private func poll(_ isDone: () -> Bool) async throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while !isDone() {
      try #require(ContinuousClock.now < deadline, "timed out")
      try await Task.sleep(for: .milliseconds(1))
    }
  }
}
