package import KVBase

/// The times at which users and nodes were removed. A certificate that was issued until the removal
/// of its subject stays invalid, even if the name is used again. Always empty before the sixth
/// cluster version. See Sources/Node/KVAccess/README.md.
package struct Revocations: Hashable, Sendable {
  /// Wall-clock times by common name. Sort the keys before iterating.
  private var times: [String: UInt64] = [:]
  /// The time of every name that is not in `times`. It is the latest of the evicted times, so an
  /// eviction never makes a certificate valid again.
  private var horizon: UInt64 = 0

  package var isEmpty: Bool { times.isEmpty && horizon == 0 }

  /// Returns the time until which the name's certificates are revoked, or 0 if none is.
  package func time(of commonName: String) -> UInt64 { times[commonName] ?? horizon }

  package func contains(_ certificate: CertificateIdentity) -> Bool {
    let time: UInt64 = time(of: certificate.commonName)
    return time != 0 && certificate.issuedMilliseconds <= time
  }

  /// - Parameter inUse: The common names of the remaining users and members.
  mutating func add(_ commonName: String, atMilliseconds now: UInt64, inUse: [String]) {
    times[commonName] = max(time(of: commonName), now)
    evict(inUse: inUse)
  }

  /// Adds the revocations of a backup.
  mutating func merge(_ other: Revocations, inUse: [String]) {
    let own: Revocations = self
    for name in own.times.keys.sorted() + other.times.keys.sorted() {
      times[name] = max(own.time(of: name), other.time(of: name))
    }
    horizon = max(own.horizon, other.horizon)
    evict(inUse: inUse)
  }

  private mutating func evict(inUse: [String]) {
    let used = Set(inUse)
    let unused: [String] = times.keys.sorted().filter { !used.contains($0) }
    guard unused.count > AccessLimits.removedNames else { return }
    // The higher horizon must not revoke the certificates that are in use.
    for name in inUse { times[name] = time(of: name) }
    let oldestFirst: [String] = unused.sorted { (time(of: $0), $0) < (time(of: $1), $1) }
    for name in oldestFirst.dropLast(AccessLimits.removedNames) {
      horizon = max(horizon, times.removeValue(forKey: name) ?? 0)
    }
  }

  /// Encoding: u64 horizon, u32 count; then for each name, in order, u16 length, bytes, u64 time.
  func encode(into writer: inout ByteWriter) {
    writer.append(horizon)
    writer.append(UInt32(times.count))
    for name in times.keys.sorted() {
      writer.append(short: name)
      writer.append(time(of: name))
    }
  }

  package init() {}

  init(from reader: inout ByteReader) throws(WireError) {
    horizon = try reader.read()
    let limit: Int = AccessLimits.tableBytes
    var previous: String = ""
    for _ in 0..<(try reader.readCount(limit: limit, minimumSize: 11, what: "revocations")) {
      let name: String = try AccessTable.name(from: &reader)
      guard previous < name else { throw .invalid("revocations: the names are not sorted") }
      times[name] = try reader.read(UInt64.self)
      previous = name
    }
    guard !isEmpty else { throw .invalid("revocations: the list is empty") }
  }
}

extension ClusterMap {
  private var memberNames: [String] { members.map { CertificateSubject.node($0.node).commonName } }

  /// Must be called after the user or the member has been removed.
  mutating func revokeCertificates(of subject: CertificateSubject, atMilliseconds time: UInt64) {
    guard version >= .sixth else { return }
    let inUse: [String] = memberNames + access.users.map(\.name)
    access.revocations.add(subject.commonName, atMilliseconds: time, inUse: inUse)
  }

  mutating func restoreRevocations(_ restored: Revocations) {
    access.revocations.merge(restored, inUse: memberNames + access.users.map(\.name))
  }
}
