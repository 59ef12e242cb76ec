internal import KVBase
internal import KVFiles
internal import KVLog

/// The contents of a log in format 1: each group's term, vote and retained entries. Only the
/// locations of the entries are kept in memory.
struct LegacyLog {
  struct Replica {
    var hardState: HardState
    var generation: Generation
    var baseIndex: LogIndex
    var baseTerm: Term
    var lastIndex: LogIndex
    /// e36daf3 never changed a group's configuration.
    var configuration: GroupConfiguration
  }

  /// The entries of one record that no later record has replaced.
  private struct Run {
    /// The record's position among all records of the log.
    var record: Int
    var first: LogIndex
    var last: LogIndex
    var bytes: Int
  }

  private enum Record {
    case hardState(HardState)
    case entries([LogEntry])
    case reset(Replica)
    case checkpoint(Replica)
  }

  private var segments: LegacySegments
  private var logs: [GroupID: Replica] = [:]
  private var runs: [GroupID: [Run]] = [:]

  static func isPresent(in directory: PosixDirectory) throws(StorageError) -> Bool {
    guard let last = try LegacySegments.last(in: directory) else { return false }
    return LegacySegments.isLegacy(try directory.header(of: LogFormat.segmentName(last)))
  }

  /// Reads the whole log. Throws `.damaged` if anything durable is missing.
  init(_ directory: PosixDirectory, identity: LogIdentity) throws(StorageError) {
    segments = try LegacySegments(directory, identity: identity)
    var scanned = segments
    var number = 0
    try scanned.scan(read: Self.read) { (item) throws(StorageError) in
      try apply(item.record, number: number, to: item.group)
      number += 1
    }
    segments = scanned
    for (group, log) in replicas {
      runs[group]?.removeAll { $0.last <= log.baseIndex }
      var last = log.baseIndex
      for run in runs[group] ?? [] where run.first <= last.next { last = run.last }
      guard last == log.lastIndex else {
        throw .damaged(
          "\(directory.path): the log entries of \(group) after index \(last) are missing")
      }
    }
  }

  /// Sorted by group ID.
  var replicas: [(group: GroupID, log: Replica)] {
    logs.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
  }

  /// Whether the node has never entered a term or appended an entry.
  var isBlank: Bool {
    logs.values.allSatisfy { $0.hardState.term == .zero && $0.lastIndex == .zero }
  }

  /// The approximate size of the retained entries, with their record and batch headers.
  var entryBytes: Int { runs.values.joined().reduce(0) { $0 + $1.bytes } }

  /// The records that create the replicas in a new log, without their entries.
  var replicaRecords: [LogRecord] {
    replicas.flatMap { group, log -> [LogRecord] in
      [
        .reset(
          group, generation: log.generation, index: log.baseIndex, term: log.baseTerm,
          configuration: log.configuration),
        .hardState(group, log.hardState),
      ]
    }
  }

  /// Reads the log again and visits all retained entries, each group's in index order.
  func forEachRun(
    _ visit: (GroupID, [LogEntry]) throws(StorageError) -> Void
  ) throws(StorageError) {
    var scanned = segments
    var pending = runs.mapValues { $0[...] }
    var number = 0
    try scanned.scan(read: Self.read) { (item) throws(StorageError) in
      defer { number += 1 }
      guard let run = pending[item.group]?.first, run.record == number,
        case .entries(let entries) = item.record, let base = logs[item.group]?.baseIndex
      else { return }
      pending[item.group]?.removeFirst()
      try visit(item.group, entries.filter { $0.index > base && $0.index <= run.last })
    }
  }

  private mutating func apply(
    _ record: Record, number: Int, to group: GroupID
  ) throws(StorageError) {
    switch record {
    case .checkpoint(let replica): logs[group] = replica
    case .reset(var replica):
      replica.hardState = logs[group]?.hardState ?? HardState()
      logs[group] = replica
      runs[group] = nil
    case .hardState(let state): logs[group]?.hardState = state
    case .entries(let entries):
      guard let first = entries.first?.index, let last = entries.last?.index else { return }
      guard let log = logs[group], first > log.baseIndex, first <= log.lastIndex.next else {
        throw .damaged("entry \(first) of \(group) is inconsistent with the log before it")
      }
      logs[group]?.lastIndex = last
      var kept = runs.removeValue(forKey: group) ?? []
      while let run = kept.last, run.first >= first { kept.removeLast() }
      if let run = kept.last, run.last >= first { kept[kept.count - 1].last = first.previous }
      let headers = LogFormat.batchHeaderSize + LogRecordCodec.encodedSize(.entries(group, []))
      let bytes = entries.reduce(headers) { $0 + $1.encodedSize }
      kept.append(Run(record: number, first: first, last: last, bytes: bytes))
      runs[group] = kept
    }
  }

  /// A record is a u8 kind and its fields. Entries and hard states have the current encoding.
  ///
  /// | Kind | Fields |
  /// | --- | --- |
  /// | 1 | u32 group, hard state |
  /// | 2 | u64 checksum, u32 group, u32 count, u32 bytes, entries |
  /// | 3 | u32 group, u32 generation, u64 index, u64 term, configuration |
  /// | 5 | u32 group, hard state, u32 generation, u64 base index, u64 base term, u64 last index, |
  /// | | terms (u32 count; u64, u64), configurations (u32 count; u64 index, configuration) |
  private static func read(
    _ reader: inout ByteReader
  ) throws(WireError) -> (group: GroupID, record: Record) {
    let kind = try reader.read(UInt8.self)
    // The batch's checksum covers the entries too.
    if kind == 2 { _ = try reader.read(UInt64.self) }
    let group = GroupID(try reader.read(UInt32.self))
    switch kind {
    case 1: return (group, .hardState(try HardState(from: &reader)))
    case 2:
      let count = try reader.readCount(
        limit: .max, minimumSize: LogEntry.headerSize, what: "entries")
      _ = try reader.read(UInt32.self)
      var entries: [LogEntry] = []
      for _ in 0..<count { entries.append(try LogEntry(from: &reader)) }
      return (group, .entries(entries))
    case 3: return (group, .reset(try replica(from: &reader, isCheckpoint: false)))
    case 5: return (group, .checkpoint(try replica(from: &reader, isCheckpoint: true)))
    default: throw .unknownValue(what: "log record", value: UInt64(kind))
    }
  }

  private static func replica(
    from reader: inout ByteReader, isCheckpoint: Bool
  ) throws(WireError) -> Replica {
    let hardState = isCheckpoint ? try HardState(from: &reader) : HardState()
    let generation = Generation(try reader.read(UInt32.self))
    let base = LogIndex(try reader.read(UInt64.self))
    let baseTerm = Term(try reader.read(UInt64.self))
    var last = base
    if isCheckpoint {
      last = LogIndex(try reader.read(UInt64.self))
      let terms = try reader.readCount(limit: .max, minimumSize: 16, what: "terms")
      _ = try reader.read(count: 16 * terms)
      guard try reader.read(UInt32.self) == 1 else { throw .invalid("number of configurations") }
      _ = try reader.read(UInt64.self)
    }
    return Replica(
      hardState: hardState, generation: generation, baseIndex: base, baseTerm: baseTerm,
      lastIndex: last, configuration: try LegacyCluster.configuration(from: &reader))
  }
}
