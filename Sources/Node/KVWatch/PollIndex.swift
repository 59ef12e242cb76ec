internal import KVBase
internal import KVCommand
internal import KVWire

/// Finds the parked polls that a change matches, without visiting the others.
///
/// Polls with the same keyspace, range and partitions share a bucket. A hash table finds buckets by
/// their anchor: the only key of the range, or the prefix that all its keys share. A change costs
/// one lookup for its key and one for each prefix length in use. No result depends on the order of
/// a dictionary.
struct PollIndex: Sendable {
  private struct Anchor: Hashable, Sendable {
    let keyspace: KeyspaceID
    let bytes: Bytes
    let isWholeKey: Bool
  }

  private struct Selection: Hashable, Sendable {
    let keyspace: KeyspaceID
    let range: KeyRange
    /// In ascending order.
    let partitions: [PartitionID]

    init(_ request: WatchRequest) {
      keyspace = request.keyspace
      range = request.range
      partitions = request.cursors.map(\.partition)
    }
  }

  private struct Bucket: Sendable {
    let selection: Selection
    /// The slots of the polls.
    var polls: [Int] = []
  }

  private var buckets: [Anchor: [Bucket]] = [:]
  /// The position of each bucket in its anchor's list, because many ranges can share an anchor.
  private var places: [Selection: Int] = [:]
  /// The lengths of the prefix anchors in ascending order, each with its number of anchors.
  private var prefixLengths: [(length: Int, anchors: Int)] = []
  /// The position of each parked poll in its bucket, by slot.
  private var positions: [Int] = []

  var isEmpty: Bool { buckets.isEmpty }

  mutating func insert(_ slot: Int, _ request: WatchRequest) {
    let anchor = Self.anchor(of: request)
    var list = buckets.removeValue(forKey: anchor) ?? []
    if list.isEmpty { count(anchor, by: 1) }
    let selection = Selection(request)
    let at = places[selection] ?? list.count
    if at == list.count {
      places[selection] = at
      list.append(Bucket(selection: selection))
    }
    while positions.count <= slot { positions.append(0) }
    positions[slot] = list[at].polls.count
    list[at].polls.append(slot)
    buckets[anchor] = list
  }

  mutating func remove(_ slot: Int, _ request: WatchRequest) {
    let anchor = Self.anchor(of: request)
    guard var list = buckets.removeValue(forKey: anchor), let at = places[Selection(request)]
    else { preconditionFailure("the poll in slot \(slot) is not parked") }
    let last = list[at].polls.removeLast()
    if last != slot {
      list[at].polls[positions[slot]] = last
      positions[last] = positions[slot]
    }
    if list[at].polls.isEmpty { removeBucket(at: at, from: &list) }
    store(list, at: anchor)
  }

  private mutating func removeBucket(at place: Int, from list: inout [Bucket]) {
    list.swapAt(place, list.count - 1)
    places[list[place].selection] = place
    places[list.removeLast().selection] = nil
  }

  /// Removes the polls that the change matches, and appends their slots to `slots`.
  mutating func take(matching change: Change, in partition: PartitionID, into slots: inout [Int]) {
    let keyspace = change.keyspace
    let key = change.key
    take(Anchor(keyspace: keyspace, bytes: key, isWholeKey: true), key, partition, &slots)
    for (length, _) in prefixLengths {
      guard length <= key.count else { break }
      let anchor = Anchor(keyspace: keyspace, bytes: key[0..<length], isWholeKey: false)
      take(anchor, key, partition, &slots)
    }
  }

  private mutating func take(
    _ anchor: Anchor, _ key: Bytes, _ partition: PartitionID, _ slots: inout [Int]
  ) {
    func matches(_ bucket: Bucket) -> Bool {
      bucket.selection.range.contains(key) && bucket.selection.partitions.contains(partition)
    }
    guard var list = buckets[anchor], list.contains(where: matches) else { return }
    for bucket in list where matches(bucket) { slots += bucket.polls }
    for at in (0..<list.count).reversed() where matches(list[at]) {
      removeBucket(at: at, from: &list)
    }
    // An update keeps the stored anchor, so the table does not retain the change's buffer.
    store(list, at: anchor)
  }

  private mutating func store(_ list: [Bucket], at anchor: Anchor) {
    buckets[anchor] = list.isEmpty ? nil : list
    if list.isEmpty { count(anchor, by: -1) }
  }

  private mutating func count(_ anchor: Anchor, by difference: Int) {
    guard !anchor.isWholeKey else { return }
    let length = anchor.bytes.count
    let at = prefixLengths.firstIndex { $0.length >= length } ?? prefixLengths.count
    if at == prefixLengths.count || prefixLengths[at].length != length {
      prefixLengths.insert((length, 0), at: at)
    }
    prefixLengths[at].anchors += difference
    if prefixLengths[at].anchors == 0 { prefixLengths.remove(at: at) }
  }

  private static func anchor(of request: WatchRequest) -> Anchor {
    let keyspace = request.keyspace
    let from = request.range.from
    if let key = request.range.onlyKey {
      return Anchor(keyspace: keyspace, bytes: key, isWholeKey: true)
    }
    var length = from.count
    if request.range.to != KeyOrder.end(ofPrefix: from) {
      let to = request.range.to ?? Bytes()
      length = 0
      while length < min(from.count, to.count), from[length] == to[length] { length += 1 }
    }
    return Anchor(keyspace: keyspace, bytes: from[0..<length], isWholeKey: false)
  }
}
