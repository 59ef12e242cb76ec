import Foundation
import KVBase
import KVWire
import TestSupport
import Testing

/// The frames in `Tests/Golden/protocol-1.txt`. They were captured between the kvctl and a new
/// single-partition kvnode of release e36daf3, and cannot be recorded from this build.
struct Protocol1Recording {
  /// The names of the calls in the order in which they ran. Each has a request and a reply.
  let calls: [String]
  private var frames: [String: Frame] = [:]

  init() throws {
    let url = Repository.url(of: "Tests/Golden/protocol-1.txt")
    var calls: [String] = []
    for line in try String(contentsOf: url, encoding: .utf8).split(separator: "\n").dropFirst() {
      let words = line.split(separator: " ").map(String.init)
      let digits = Array(words[1])
      let bytes = try stride(from: 0, to: digits.count, by: 2).map {
        try #require(UInt8(String(digits[$0...$0 + 1]), radix: 16))
      }
      var decoder = FrameDecoder(requiresChecksums: true)
      decoder.feed(Bytes(bytes))
      frames[words[0]] = try decoder.next()
      if words[0].hasSuffix("-request") { calls.append(String(words[0].dropLast(8))) }
    }
    self.calls = calls
  }

  func payload(_ name: String) throws -> Bytes { try #require(frames[name]).payload }
}

/// The fields of an error reply in protocol 1.
struct Protocol1Failure {
  let code: StatusCode?
  let notStarted: Bool
  let reason: UInt8
  let leader: UInt32
  let retryAfterMilliseconds: UInt32
  let message: String

  init(_ payload: Bytes) throws {
    var reader = ByteReader(payload)
    code = StatusCode(rawValue: try reader.read(UInt8.self))
    notStarted = try reader.readBool()
    reason = try reader.read(UInt8.self)
    leader = try reader.read(UInt32.self)
    retryAfterMilliseconds = try reader.read(UInt32.self)
    message = try reader.readText(limit: 1024, what: "message")
    try reader.finish()
  }
}
