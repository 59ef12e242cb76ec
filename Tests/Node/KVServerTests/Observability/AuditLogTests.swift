import Foundation
import KVBase
import KVMetrics
import KVNodeContract
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct AuditLogTests {
  private let temporary: TemporaryDirectory
  private let reports = Locked<[String]>([])
  private var path: String { temporary.path + "/audit" }

  init() throws { temporary = try TemporaryDirectory() }

  private func open(
    _ file: String?, write: @escaping @Sendable (String) -> Void = { _ in }
  ) throws -> AuditLog {
    var configuration = DataDirectoryTests.configuration(temporary.path, node: 2)
    configuration.auditFile = file
    return try AuditLog(configuration, write: write) { [reports] line in
      reports.withLock { $0.append(line) }
    }
  }

  private func append(_ user: String, _ outcome: AuditRecord.Outcome, to log: AuditLog) {
    let record = AuditRecord(user: user, remote: "127.0.0.1:1", action: "put", outcome)
    log.append(record, wallMilliseconds: 1_700_000_000_007)
  }

  private func records(_ path: String) throws -> [JSON] {
    try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n")
      .map { try JSON(parsing: $0.utf8) }
  }

  private func metrics(_ log: AuditLog) -> String {
    var writer = MetricsWriter()
    log.writeMetrics(to: &writer)
    return writer.text
  }

  @Test func aRecordIsOneLineInAPrivateFile() throws {
    let log = try open(path)
    append("a\",\"outcome\":\"x\n\u{1B}", .denied, to: log)
    append(String(repeating: "é", count: 5000), .succeeded, to: log)
    log.stop()
    let found = try records(path)
    try #require(found.count == 2)
    #expect(found[0]["user"] == .text(#"a","outcome":"x\n\x1b"#))
    #expect(found[0]["outcome"] == .text("denied") && found[0]["node"] == .integer(2))
    #expect(found[0]["time"] == .text("2023-11-14T22:13:20.007Z"))
    #expect(found[1]["user"] == .text(String(repeating: "é", count: 256) + "..."))
    #expect(
      try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int == 0o600)
    #expect(metrics(log).contains(#"kv_access_denials_total{outcome="denied"} 1"#))
  }

  @Test func theFileIsAppendedToAndReopened() throws {
    try "{}\n".write(toFile: path, atomically: false, encoding: .utf8)
    let log = try open(path)
    try FileManager.default.moveItem(atPath: path, toPath: path + ".1")
    append("before", .succeeded, to: log)
    log.reopen()
    append("after", .succeeded, to: log)
    log.stop()
    #expect(try records(path + ".1").map { $0["user"] } == [nil, .text("before")])
    #expect(try records(path).map { $0["user"] } == [.text("after")])
  }

  @Test func aFullDiskLosesRecordsAndTheNextFileCountsThem() throws {
    try FileManager.default.createSymbolicLink(atPath: path, withDestinationPath: "/dev/full")
    let log = try open(path)
    try FileManager.default.removeItem(atPath: path)
    for _ in 0..<3 { append("lost", .succeeded, to: log) }
    #expect(try LiveNode.wait { log.alarms.map(\.kind) == [.auditDropping] })
    log.reopen()
    for _ in 0..<2 { append("kept", .succeeded, to: log) }
    log.stop()
    #expect(try records(path).map { $0["dropped"] } == [.integer(3), nil])
    #expect(log.alarms == [])
    #expect(metrics(log).contains("kv_audit_records_dropped_total 3\n"))
    #expect(reports.withLock { $0.map { $0.contains("No space left") } } == [true])
  }

  @Test func aPartialLineIsRemoved() throws {
    let file = try AuditFile(path: path)
    try file.append("[1]")
    var results = [2, 0]
    #expect(throws: StorageError.self) {
      try file.append("[2]") { unsafe write($0, $1, results.removeFirst()) }
    }
    try file.append("[3]")
    #expect(try String(contentsOfFile: path, encoding: .utf8) == "[1]\n[3]\n")
  }

  @Test func thePathIsCheckedBeforeAJoinWithoutCreatingTheFile() throws {
    var configuration = DataDirectoryTests.configuration(temporary.path + "/data", node: 2)
    for bad in [path + "/missing/audit", temporary.path] {
      configuration.auditFile = bad
      let error = #expect(throws: StorageError.self) {
        try Server.checkStart(configuration) { _ in }
      }
      #expect(error?.description.contains("cannot open audit log") == true)
    }
    for good in [path, temporary.path + "/data/audit"] {
      configuration.auditFile = good
      try Server.checkStart(configuration) { _ in }
      #expect(!FileManager.default.fileExists(atPath: good))
    }
  }

  @Test func denialsCannotFillTheQueueOfABlockedReader() throws {
    let blocked = DispatchSemaphore(value: 0)
    let gate = DispatchSemaphore(value: 0)
    let last = Locked("")
    let log = try open(nil) { line in
      last.withLock { $0 = line }
      guard line.contains("first") else { return }
      blocked.signal()
      gate.wait()
    }
    append("first", .succeeded, to: log)
    blocked.wait()
    for _ in 0..<ServerLimits.waitingAudits { append("", .unauthenticated, to: log) }
    append("admin", .succeeded, to: log)
    #expect(metrics(log).contains("dropped_total \(ServerLimits.waitingAudits / 2)\n"))
    gate.signal()
    #expect(
      try LiveNode.wait { last.withLock { $0.hasPrefix("audit: {") && $0.contains("admin") } })
    log.stop()
  }

  @Test func aFileThatCannotBeOpenedIsAnError() {
    #expect(throws: StorageError.self) { try open(path + "/missing/audit") }
  }
}
