internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine

/// Reads the records of an etcd cluster at one revision, and its leases.
final class EtcdSnapshot {
  /// etcd limits a page only by its number of keys, so that number follows the size of the records.
  private static let pageKeys = 1024
  private static let pageBytes = 4 << 20
  /// As a key, it is the first one. As the end of a range, it means no bound.
  private static let zero = JSON.text(Encodings.base64([0]))

  let revision: Revision
  let count: Int64
  private let cluster: JSON?
  private let gateway: EtcdGateway
  private var nextKey: Bytes? = Bytes([0])
  private var limit = 16

  init(_ endpoint: EtcdEndpoint) throws {
    gateway = try EtcdGateway(endpoint)
    let response = try gateway.call(
      "kv/range", ["key": Self.zero, "range_end": Self.zero, "count_only": .bool(true)])
    cluster = response["header"]?["cluster_id"]
    revision = try response.revision()
    count = try response.number("count")
  }

  private func call(_ path: String, _ request: KeyValuePairs<String, JSON>) throws -> JSON {
    let response = try gateway.call(path, request)
    guard response["header"]?["cluster_id"] == cluster else {
      throw KVError.unexpected("the ID of another cluster")
    }
    return response
  }

  /// Returns the next records in key order, or `nil` after the last ones.
  func nextPage() throws -> [RevisionedRecord]? {
    guard var from = nextKey else { return nil }
    let request: KeyValuePairs<String, JSON> = [
      "key": .text(Encodings.base64(from.array)), "range_end": Self.zero,
      "revision": .text("\(revision)"), "limit": .text("\(limit)"),
    ]
    let response: JSON
    do {
      response = try call("kv/range", request)
    } catch is EtcdGateway.Oversized where limit > 1 {
      limit = max(1, limit / 32)
      return []
    }
    let records = try response.list("kvs").map { try $0.record() }
    for record in records {
      guard record.key >= from, record.stamp.isValid, record.stamp.modified <= revision else {
        throw KVError.unexpected("the wrong order or revisions at key \(record.shownKey)")
      }
      from = Bytes(record.key.array + [0])
    }
    nextKey = response["more"] == .bool(true) && !records.isEmpty ? from : nil
    let bytes = records.reduce(1) { $0 + $1.encodedSize }
    limit = max(1, min(Self.pageKeys, 2 * limit, records.count * Self.pageBytes / bytes))
    return records
  }

  /// The leases that exist now. Unlike records, they cannot be read at a revision.
  func leaseIDs() throws -> [HistoryLeaseID] {
    try call("lease/leases", [:]).list("leases").map { HistoryLeaseID(try $0.number("ID")) }
  }

  /// Returns a lease's granted time to live, or `nil` if the lease has ended.
  func seconds(ofLease id: HistoryLeaseID) throws -> Int64? {
    let seconds = try call("lease/timetolive", ["ID": .text("\(id)")]).number("grantedTTL")
    return seconds > 0 ? seconds : nil
  }

  /// Examines all changes after the snapshot. Returns the leases whose end has deleted keys, and
  /// fails for any other change.
  func endedLeases() throws -> Set<HistoryLeaseID> {
    let current = try call("kv/range", ["key": Self.zero]).revision()
    guard current >= revision else { throw KVError.unexpected("a lower revision, \(current)") }
    guard current > revision else { return [] }
    var deleted: [HistoryLeaseID: KVError] = [:]
    let watch = JSON.object([
      "key": Self.zero, "range_end": Self.zero, "start_revision": .text("\(revision.next)"),
      "prev_kv": .bool(true),
    ])
    try gateway.stream("watch", ["create_request": watch]) { message in
      guard let result = message["result"], result["canceled"] != .bool(true) else {
        throw Self.changed("the changes through revision \(current) cannot be read")
      }
      var seen: Revision = 0
      for event in result.list("events") {
        let record = try (event["kv"] ?? .null).record()
        seen = record.stamp.modified
        let error = Self.changed("revision \(seen) has changed key \(record.shownKey)")
        let lease = HistoryLeaseID(try event["prev_kv"]?.number("lease") ?? 0)
        guard event["type"] == .text("DELETE"), lease != 0 else { throw error }
        deleted[lease] = error
      }
      return seen < current
    }
    for (lease, error) in deleted where try seconds(ofLease: lease) != nil { throw error }
    return Set(deleted.keys)
  }

  private static func changed(_ detail: String) -> KVError {
    KVError(.rejected, .aborted, "etcd was written during the import: \(detail); stop its clients")
  }
}

extension RevisionedRecord {
  /// The start of the key, for a message.
  var shownKey: String { "'\(String(decoding: key.array.prefix(200), as: UTF8.self))'" }
}

/// The gateway omits fields with default values, and writes 64-bit integers as strings.
extension JSON {
  fileprivate func number(_ name: String) throws -> Int64 {
    if case .text(let text) = self[name] ?? .text("0"), let number = Int64(text) { return number }
    throw KVError.unexpected("an invalid number in \(name)")
  }

  private func bytes(_ name: String) throws -> Bytes {
    guard case .text(let text) = self[name] ?? .text(""), let bytes = Encodings.bytes(base64: text)
    else { throw KVError.unexpected("invalid base64 in \(name)") }
    return Bytes(bytes)
  }

  fileprivate func list(_ name: String) -> [JSON] {
    if case .array(let list)? = self[name] { list } else { [] }
  }

  fileprivate func revision() throws -> Revision {
    let revision = Revision(try self["header"]?.number("revision") ?? 0)
    if (1...HistoryLimits.revision).contains(revision) { return revision }
    throw KVError.unexpected("the revision \(revision)")
  }

  fileprivate func record() throws -> RevisionedRecord {
    let stamp = try RevisionStamp(
      created: Revision(number("create_revision")), modified: Revision(number("mod_revision")),
      writes: number("version"), lease: HistoryLeaseID(number("lease")))
    return try RevisionedRecord(key: bytes("key"), value: bytes("value"), stamp: stamp)
  }
}
