import Foundation
import KVBase
import KVCommand
import KVLeaderless
import KVState
import TestSupport
import Testing

/// Log entries that release 0.6.0 has applied have the same effects in this build.
///
/// A file of `logs.tar.gz` has the logs of one simulated run, in which the cluster version rises.
/// The results and digests come from the simulated nodes. They must never change, because replicas
/// with different builds apply the same entries.
@Suite struct RecordedLogTests {
  private static let runs: [String] = [
    "upgrade-from-1", "upgrade-from-2", "upgrade-from-3", "ap-upgrade-from-1", "ap-upgrade-from-3",
    "two-phase-upgrade-from-4",
  ]

  @Test(arguments: runs)
  func aLogReplaysUnchanged(run: String) throws {
    let folder = try TemporaryDirectory()
    try Repository.unpack("Tests/Releases/6f696813/logs.tar.gz", into: folder.path)
    let text = try String(contentsOfFile: "\(folder.path)/\(run).txt", encoding: .utf8)
    let lines = text.utf8.split(separator: UInt8(ascii: "\n")).map {
      $0.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
    }
    var replay = try LogReplay(limits: #require(lines.first))
    try #require(lines.count > 1)
    for (number, words) in zip(2..., lines.dropFirst()) {
      let found = try replay.execute(words[0], words[1])
      try #require(found == Array(words.dropFirst(2)), "line \(number) of \(run).txt")
    }
  }
}

/// Executes the lines of a recording. Each has a command, one argument and the expected output.
private struct LogReplay {
  private let machines: StateMachines<MemoryState>
  private let apStates: APStates<MemoryState>
  private var group = GroupID.meta
  private var status = APStatus(partition: PartitionID(0))

  /// The first line has the limits that the run has lowered and that affect the state.
  init(limits words: [String]) throws {
    let numbers = try words.dropFirst().map { try #require(Int($0)) }
    var limits = ReplicaLimits()
    limits.sessionsPerGroup = numbers[0]
    limits.idempotencyKeys = numbers[1]
    limits.sagaIntentsPerKey = numbers[2]
    limits.liveSagas = numbers[3]
    limits.keptSagas = numbers[4]
    limits.keptSagaMilliseconds = UInt64(numbers[5])
    limits.sagasPurgedAtOnce = numbers[6]
    limits.siblings = numbers[7]
    machines = StateMachines(store: MemoryState(), limits: limits)
    apStates = APStates(store: MemoryState(), limits: limits)
  }

  mutating func execute(_ command: String, _ argument: String) throws -> [String] {
    switch command {
    case "group": group = GroupID(try #require(UInt32(argument)))
    case "create": try create(configuration: Self.bytes(argument))
    case "entry": return try apply(entry: Self.bytes(argument))
    case "digest": return try digest(at: argument)
    case "replica": status = try apStates.open(PartitionID(#require(UInt16(argument))))
    case "batch": try apply(batch: Self.bytes(argument))
    case "records": return try records(at: argument)
    default: Issue.record("unknown command \(command)")
    }
    return []
  }

  private func create(configuration: Bytes) throws {
    var reader = ByteReader(configuration)
    _ = try machines.create(
      group, generation: Generation(1), configuration: GroupConfiguration(from: &reader),
      meta: group == .meta ? .empty : nil)
  }

  /// Returns the entry's result.
  private func apply(entry: Bytes) throws -> [String] {
    var reader = ByteReader(entry)
    let request = ApplyRequest(
      group: group, generation: Generation(1), entries: [try LogEntry(from: &reader)])
    return try machines.apply([request]).flatMap(\.results).map { result in
      var writer = ByteWriter()
      result.encode(into: &writer)
      return Encodings.hexadecimal(writer.bytes)
    }
  }

  /// Returns the group's version, and the digest that its replicas compare.
  private func digest(at index: String) throws -> [String] {
    let digester = try #require(try machines.beginDigest(of: group))
    #expect("\(digester.index.rawValue)" == index)
    let digest = try #require(try digester.advance(maxBytes: .max).digest)
    let version = try #require(machines.status(of: group)).version
    return ["\(version.rawValue)", Encodings.hexadecimal(digest)]
  }

  private mutating func apply(batch: Bytes) throws {
    let request = APApplyRequest(
      partition: status.partition, batches: [try APEntries(decoding: batch)], end: .zero)
    status = try #require(try apStates.apply([request], tier: .all).results.last)
  }

  /// Returns the ap replica's version, stable time and number of hints, and a hash of its records.
  private func records(at sequence: String) throws -> [String] {
    #expect("\(status.sequence)" == sequence)
    let range = RecordRange(.default, from: Bytes(), to: nil, limit: Limits.pageRecords)
    let response = try apStates.read(status.partition, .page(range), tier: .all)
    guard case .page(let page, false)? = response?.result else { return [] }
    var writer = ByteWriter()
    for record in page { record.encode(into: &writer) }
    let hints = status.hints.reduce(0) { $0 + $1.keys }
    let hash = Encodings.hexadecimal(XXH3.hash(writer.take()))
    return ["\(status.version.rawValue)", "\(status.stable.milliseconds)", "\(hints)", hash]
  }

  private static func bytes(_ hexadecimal: String) throws -> Bytes {
    Bytes(try #require(Encodings.bytes(hexadecimal: hexadecimal)))
  }
}
