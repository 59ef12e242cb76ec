internal import KVBase
internal import KVCommand

/// The position of a watch in one partition.
struct WatchPosition: Hashable, Sendable {
  /// All changes through this log index have been delivered.
  var after = LogIndex.zero
  /// The number of delivered changes of the next log entry, in key order.
  var partial: UInt32 = 0
  /// The value of the lineage mark at the last entry of which anything was delivered, or 0 if it is
  /// unknown.
  var lineage: UInt32 = 0
  /// The initial listing has reached this key, which is empty before the first record. Changes of
  /// later keys are not delivered. `nil` if nothing remains to be listed.
  var listedThrough: Bytes?

  var mark: LineageMark? {
    lineage == 0 ? nil : LineageMark(lineage, at: partial > 0 ? after.next : after)
  }

  func delivers(_ key: Bytes) -> Bool { listedThrough.map { key <= $0 } ?? true }
}

/// The position of a watch in all its partitions, from which another watch can resume.
///
/// Successive cursors share the positions of all partitions but one, so that a cursor for each
/// event costs no copy while the events come from one partition.
package struct WatchCursor: Hashable, Sendable {
  /// A digest of the cluster ID, the keyspace ID and the key range.
  private(set) var scope: UInt64 = 0
  /// Whether the event `listed` is still to come.
  var isListing = false
  private var shared: [WatchPosition] = []
  /// Replaces one element of `shared`.
  private var latest: (slot: Int, position: WatchPosition)?

  init() {}

  init(scope: UInt64, isListing: Bool, positions: [WatchPosition]) {
    self.scope = scope
    self.isListing = isListing
    shared = positions
  }

  static func scope(cluster: UInt64, keyspace: KeyspaceID, range: KeyRange) -> UInt64 {
    var writer = ByteWriter()
    writer.append(cluster)
    writer.append(keyspace.rawValue)
    writer.append(sized: range.from)
    writer.append(sized: range.to ?? Bytes())
    return writer.checksum(from: 0)
  }

  /// In ascending order of partition.
  var positions: [WatchPosition] {
    var all = shared
    if let latest { all[latest.slot] = latest.position }
    return all
  }

  mutating func move(_ slot: Int, to position: WatchPosition) {
    if let latest, latest.slot != slot { shared[latest.slot] = latest.position }
    latest = (slot, position)
  }

  package static func == (a: Self, b: Self) -> Bool { a.text == b.text }
  package func hash(into hasher: inout Hasher) { hasher.combine(text) }

  /// Fields that are separated by dots: `w`, or `l` during the listing, with the scope; each
  /// position; and a checksum. A position is `AFTER[-PARTIAL][xMARK][_KEY]`, in hexadecimal. Only
  /// the mark is in base 36, because a token for all partitions must fit in an HTTP header.
  package var text: String {
    var text = (isListing ? "l" : "w") + String(scope, radix: 16)
    for position in positions {
      text += "." + String(position.after.rawValue, radix: 16)
      if position.partial > 0 { text += "-" + String(position.partial, radix: 16) }
      if position.lineage != 0 { text += "x" + String(position.lineage, radix: 36) }
      if let key = position.listedThrough { text += "_" + key.hexadecimal }
    }
    return text + "." + Self.checksum(text)
  }

  static func checksum(_ text: String) -> String {
    String(XXH3.hash(Bytes(text)) & 0xFF_FFFF, radix: 16)
  }

  /// Returns `nil` unless `text` is the text of a cursor.
  package init?(text: String) {
    let fields = text.split(separator: ".")
    guard fields.count > 2, let scope = UInt64(fields[0].dropFirst(), radix: 16) else { return nil }
    self.init(scope: scope, isListing: text.hasPrefix("l"), positions: [])
    for field in fields.dropFirst().dropLast() {
      let parts = field.split(separator: "_", omittingEmptySubsequences: false)
      let halves = parts[0].split(separator: "x", maxSplits: 1, omittingEmptySubsequences: false)
      let numbers = halves[0].split(separator: "-").compactMap { UInt64($0, radix: 16) }
      guard let after = numbers.first, after < .max else { return nil }
      var position = WatchPosition(after: LogIndex(after))
      if numbers.count > 1 { position.partial = UInt32(clamping: numbers[1]) }
      if halves.count > 1 { position.lineage = UInt32(halves[1], radix: 36) ?? 0 }
      if parts.count > 1 {
        position.listedThrough = Encodings.bytes(hexadecimal: String(parts[1])).map { Bytes($0) }
      }
      shared.append(position)
    }
    // This rejects a wrong checksum, and every character that the parser has skipped.
    guard self.text == text else { return nil }
  }
}
