import KVBackup
import KVBase
import KVCommand
import KVState
import Testing

@testable import KVBackupClient

@Suite struct SnapshotSpoolTests {
  private final class File: SpoolFile {
    var bytes: [UInt8] = []
    func write(_ more: [UInt8]) { bytes += more }
    func read(_ range: Range<Int>) -> [UInt8] { Array(bytes[range]) }
  }

  private let file = File()
  private let spool: SnapshotSpool

  init() throws {
    spool = SnapshotSpool(keyspace: "default", range: KeyRange(from: "b", to: "y")) { [file] in
      file.bytes = []
      return file
    }
    try begin()
  }

  private func begin() throws {
    _ = try spool.begin(in: SampleBackup([]).manifest.map, at: 5_000)
  }

  /// Starts a run at the elapsed time 100. Returns whether the spool asks for another page.
  @discardableResult private func add(
    _ keys: [Bytes], to partition: UInt16, value: Bytes = "v", deadline: ExpiryDeadline = 0,
    finishes: Bool = true
  ) throws -> Bool {
    var record = Record(version: LogIndex(1), value: value)
    record.deadline = deadline
    var page = BackupPage()
    for key in keys { page.append(BackupPage.Row(.default, key, record)) }
    spool.startRun(of: PartitionID(partition))
    defer { if finishes { spool.finishRun() } }
    return try spool.append(page, elapsedMilliseconds: 100)
  }

  private func contents() throws -> [String] {
    var records = try spool.records()
    var found: [String] = []
    while case (let key, .cp(let record, let expiry))? = try records.next() {
      found.append("\(key.text ?? "")\(record.value.count)" + (expiry.map { "@\($0)" } ?? ""))
    }
    #expect(found.count == spool.count)
    return found
  }

  @Test func runsAreMergedWithinTheRange() throws {
    #expect(try add(["a", "c", "f"], to: 0, value: Bytes([UInt8](repeating: 1, count: 1 << 20))))
    #expect(try !add(["b", "d", "y"], to: 1))
    try add([], to: 2)
    #expect(try contents() == ["b1", "c1048576", "d1", "f1048576"])
  }

  @Test func aRepeatedFileReplacesItsRunAndANewCutAllRuns() throws {
    try add(["b", "c"], to: 0, finishes: false)
    try add(["c"], to: 0)
    #expect(try contents() == ["c1"])
    try add(["e"], to: 1, finishes: false)
    try begin()
    try add(["d"], to: 1)
    #expect(try contents() == ["d1"])
  }

  @Test func aDeadlineBecomesATimeAfterTheCut() throws {
    try add(["b"], to: 0, deadline: 130)
    try add(["c"], to: 1, deadline: 100)
    #expect(try contents() == ["b1@5030"])
  }

  @Test func aLimitedCountStoresNoValues() throws {
    spool.keepsValues = false
    spool.limit = 2
    #expect(try !add(["b", "c", "d"], to: 0, value: Bytes([UInt8](repeating: 1, count: 1000))))
    #expect(try contents() == ["b0", "c0"] && file.bytes.count < 100)
  }
}
