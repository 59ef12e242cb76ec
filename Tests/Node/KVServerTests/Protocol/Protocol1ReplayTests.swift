import Foundation
import KVBase
import KVCommand
import KVWire
import TestSupport
import Testing

@testable import KVServer

/// Sends the recorded frames of release e36daf3 to a running node.
@Suite(.ownProcess) struct Protocol1ReplayTests {
  private func withNode(
    log: @escaping @Sendable (String) -> Void = { _ in },
    _ body: (UInt16, Protocol1Recording) throws -> Void
  ) throws {
    try NodeSocket.withNode(log: log) { try body($0, Protocol1Recording()) }
  }

  /// Sends a request until the node is available, and returns the reply.
  private func call(_ request: Bytes, on socket: NodeSocket) throws -> Bytes {
    var bytes = request.array
    if bytes.starts(with: [1, 4]) {
      // Replace the creation time of the client ID, which may be ahead of this machine's clock. It
      // follows two metadata pairs and the command's version and kind.
      var now = ByteWriter()
      now.append(UInt64(Date().timeIntervalSince1970 * 1000))
      bytes.replaceSubrange(27..<35, with: now.bytes)
    }
    var reply = Bytes()
    let isServed = try LiveNode.wait {
      reply = try socket.exchange(.request, Bytes(bytes)).payload
      return reply[0] != StatusCode.unavailable.rawValue
    }
    try #require(isServed)
    return reply
  }

  /// Describes a reply without its log indexes, which differ between the releases, and without the
  /// wording of its error.
  private func summary(_ payload: Bytes) throws -> String {
    guard payload[0] == StatusCode.ok.rawValue else {
      _ = try Protocol1Failure(payload)
      return payload[0..<11].hexadecimal
    }
    let size = "\(payload.count) bytes"
    switch try Reply(decoding: payload) {
    case .applied(.added(let value, _), _): return "\(size): added \(value)"
    case .applied(.deleted(let existed, _), _): return "\(size): deleted \(existed)"
    case .applied(.written, _), .applied(.conditionFailed, _): return "\(size): \(payload[30])"
    case .applied(let result, _): return "\(size): \(result)"
    case .read(.record(let record), let receipt):
      return "\(size): \([record?.value]) \(receipt.served)"
    case .read(.records(let records), _): return "\(size): \(records.map { $0?.value })"
    case .read(.page(let records, let more), _):
      return "\(size): \(records.map { [$0.key, $0.record.value] }) \(more)"
    default: return payload.hexadecimal
    }
  }

  @Test func theRecordedCallsGetTheRecordedReplies() throws {
    try withNode { port, recording in
      let socket = try NodeSocket(port: port)
      let hello = try socket.exchange(.hello, recording.payload("hello-of-a-client"))
      #expect(hello.type == .hello && hello.payload.hasPrefix(Bytes([1, 0, 1, 0, 1])))
      #expect(recording.calls.count == 23)
      // The last recorded call is rejected, so the final status shows that the connection survives.
      for name in recording.calls + ["status"] {
        let reply = try call(recording.payload("\(name)-request"), on: socket)
        let recorded = try recording.payload("\(name)-reply")
        // These describe the node, so only the kind and the format version are the same.
        if ["map", "status", "health"].contains(name) {
          #expect(reply[0..<4] == recorded[0..<4], "\(name)")
        } else {
          #expect(try summary(reply) == summary(recorded), "\(name)")
        }
      }
    }
  }

  @Test(arguments: ["put", "unknown"])
  func aRequestIsTrackedEvenIfItCannotBeTranslated(operation: String) throws {
    let lines = Locked("")
    let log: @Sendable (String) -> Void = { line in lines.withLock { $0 += line } }
    try withNode(log: log) { port, recording in
      let socket = try NodeSocket(port: port)
      _ = try socket.exchange(.hello, recording.payload("hello-of-a-client"))
      _ = try call(operation == "put" ? recording.payload("put-request") : "x", on: socket)
      let expected = "warning: slow request: operation=\(operation) "
      #expect(try LiveNode.wait { lines.withLock { $0.contains(expected) } })
    }
  }

  @Test func aNodeThatUsesProtocol1IsRefused() throws {
    try withNode { port, recording in
      let goaway = try NodeSocket(port: port).exchange(.hello, recording.payload("hello-of-a-peer"))
      #expect(goaway.type == .goaway)
      var reader = ByteReader(goaway.payload)
      #expect(try reader.read(UInt8.self) == StatusCode.unimplemented.rawValue)
      let message = try reader.readText(limit: 1024, what: "message")
      #expect(message.contains("offered 1 to 1") && reader.isAtEnd, "\(message)")
    }
  }
}
