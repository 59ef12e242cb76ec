import KVBase
import KVClient
import KVCommandLine
import KVImport
import KVLeaderless
import KVText
import Testing

@testable import kvctl

extension ImportLine {
  fileprivate init(parsing line: [UInt8]) throws {
    var reader = try ImportReader(ImportInput(line), path: "-", format: nil, hasHeader: nil)
    let record = try reader.next()
    self = try #require(record).content.get()
  }
}

/// Tests that an import reads the lines that an export writes.
@Suite struct TransferLineTests {
  private func context() throws -> Context {
    let command = try #require(Kvctl.commands.first { $0.name == "export" })
    return try Context(
      try Settings(
        command.spec, try command.spec.parse([]), environmentPrefix: Kvctl.environmentPrefix,
        environment: [:], read: { (_: String) throws(UsageError) -> String in "" }))
  }

  private func record(_ value: Bytes, expiry: HybridTime) -> ShownRecord {
    let version = Version(time: HybridTime(milliseconds: 5), replica: ReplicaID(node: NodeID(1)))
    return ShownRecord("code", VersionedValue(version, value, expiry: expiry))
  }

  @Test func aTimeToLiveIsExportedAsAnExpiryTime() throws {
    let expiring = record("1234", expiry: HybridTime(milliseconds: 1_800_000_000_000).next)
    let line = TransferLine.json(expiring, try context()).line
    #expect(line == #"{"key":"code","value":"1234","expires_at_ms":1800000000000}"#)
    let read = try ImportLine(parsing: Array(line.utf8))
    #expect(read.value == expiring.value && read.expiryMilliseconds == 1_800_000_000_000)
  }

  /// This is also the format of the exports of earlier releases.
  @Test func aValueWithoutATimeToLiveHasNoExpiryField() throws {
    let staying = record(Bytes([0, 255]), expiry: .zero)
    let line = TransferLine.json(staying, try context()).line
    #expect(line == #"{"key":"code","value":"AP8=","value_base64":true}"#)
    let read = try ImportLine(parsing: Array(line.utf8))
    #expect(read.key == "code" && read.value == staying.value && read.expiryMilliseconds == nil)
    let null = #"{"key":"a","value":"b","expires_at_ms":null}"#
    #expect(try ImportLine(parsing: Array(null.utf8)).expiryMilliseconds == nil)
  }

  @Test(arguments: ["\"soon\"", "-1", "0", "1.5", "true"])
  func anInvalidExpiryTimeIsRefused(_ time: String) {
    let line = #"{"key":"a","value":"b","expires_at_ms":\#(time)}"#
    let error = #expect(throws: TextError.self) { try ImportLine(parsing: Array(line.utf8)) }
    #expect(error?.description.contains("expires_at_ms") == true)
  }

  @Test func theRemainingTimeToLiveIsCountedFromNow() {
    let expiry = Expiry(milliseconds: 1000)
    #expect(!expiry.hasPassed(at: 999) && expiry.timeToLive(at: 999) == .milliseconds(1))
    #expect(expiry.timeToLive(at: 400) == .milliseconds(600))
    #expect(expiry.hasPassed(at: 1000) && expiry.timeToLive(at: 5000) == .milliseconds(1))
    // The largest possible value does not overflow.
    #expect(Expiry(milliseconds: .max).timeToLive(at: 0) > .seconds(500 * 365 * 86_400))
  }
}
