package import KVBase
package import KVCommand
package import KVSaga

/// A parked saga's place in its queue, which is a row of the keyspace `sagaQueues`.
///
/// The row's key is the queue, the u64 time and the saga's ID. Its value is empty.
package struct QueuePlace: Comparable, Sendable {
  /// The elapsed time from which the task is available, or since which the saga waits.
  package var time: UInt64
  package var saga: Bytes

  package static func < (a: Self, b: Self) -> Bool { (a.time, a.saga) < (b.time, b.saga) }

  package func key(in queue: SagaQueue) -> Bytes {
    var writer = ByteWriter(capacity: 15 + queue.name.count + saga.count)
    queue.encode(into: &writer)
    writer.append(time)
    writer.append(raw: saga)
    return writer.take()
  }
}

extension QueuePlace {
  package init(_ record: SagaRecord) {
    self.init(time: record.wait?.place ?? 0, saga: record.id.name)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    _ = try SagaQueue(from: &reader)
    self.init(time: try reader.read(), saga: reader.readRest().detached())
    guard (1...Limits.sagaIDBytes).contains(saga.count) else { throw .invalid("row of a queue") }
  }
}

/// The length and the first places of a queue in one group.
package struct QueueHead: Sendable {
  package let queue: SagaQueue
  package fileprivate(set) var count: Int
  /// In ascending order. It can be empty for a moment although `count` is not 0.
  package fileprivate(set) var places: [QueuePlace] = []
}

/// The queues of a group's parked sagas.
///
/// The lengths are replicated. The heads are a cache for the node's `TaskPolls`, which sweeps
/// refill from the store. A claim names its saga, so the effect of no entry depends on a head.
struct SagaQueues: Sendable {
  /// The next rows of a queue, which a sweep reads.
  struct Refill: Sendable {
    let queue: SagaQueue
    let range: KeyRange
    let limit: Int
    var places: [QueuePlace] = []
    var isComplete: Bool = false
  }

  private struct Queue: Sendable {
    var head: QueueHead
    /// Whether the head has all places. Otherwise it has those up to `horizon`.
    var isComplete: Bool
    var horizon: QueuePlace?
  }

  /// The places of a head that an update reports.
  private static var reportedPlaces: Int { 16 }
  private static var refillsPerSweep: Int { 16 }

  private let headLimit: Int
  /// Sorted, and without empty queues.
  private var queues: [Queue] = []
  /// The queues that the current batch has changed.
  private var changed: [SagaQueue] = []
  /// The number of parked sagas.
  private(set) var total: Int = 0

  init(headLimit: Int) { self.headLimit = headLimit }

  var count: Int { queues.count }
  var first: QueueHead? { queues.first?.head }

  private func find(_ queue: SagaQueue) -> (at: Int, exists: Bool) {
    let at: Int = firstPosition(below: queues.count) { queues[$0].head.queue >= queue }
    return (at, at < queues.count && queues[at].head.queue == queue)
  }

  func length(of queue: SagaQueue) -> Int {
    let (at, exists) = find(queue)
    return exists ? queues[at].head.count : 0
  }

  mutating func load(_ queue: SagaQueue, count: Int) {
    let own = Queue(head: QueueHead(queue: queue, count: count), isComplete: false)
    queues.insert(own, at: find(queue).at)
    total += count
  }

  mutating func insert(_ place: QueuePlace, into queue: SagaQueue) {
    let (at, exists) = find(queue)
    if !exists {
      queues.insert(Queue(head: QueueHead(queue: queue, count: 0), isComplete: true), at: at)
    }
    count(1, at: at)
    guard queues[at].isComplete || queues[at].horizon.map({ place <= $0 }) == true else { return }
    let position: Int = firstPosition(below: queues[at].head.places.count) {
      queues[at].head.places[$0] >= place
    }
    queues[at].head.places.insert(
      QueuePlace(time: place.time, saga: place.saga.detached()), at: position)
    guard queues[at].head.places.count > headLimit else { return }
    queues[at].head.places.removeLast()
    queues[at].horizon = queues[at].head.places.last
    queues[at].isComplete = false
  }

  mutating func remove(_ place: QueuePlace, from queue: SagaQueue) {
    let (at, exists) = find(queue)
    guard exists else { return }
    count(-1, at: at)
    if let position: Int = queues[at].head.places.firstIndex(of: place) {
      queues[at].head.places.remove(at: position)
    }
    if queues[at].head.count == 0 { queues.remove(at: at) }
  }

  private mutating func count(_ delta: Int, at: Int) {
    queues[at].head.count += delta
    total += delta
    if !changed.contains(queues[at].head.queue) { changed.append(queues[at].head.queue) }
  }

  // MARK: Refills

  private func isLow(_ at: Int) -> Bool {
    !queues[at].isComplete && queues[at].head.places.count < max(1, headLimit / 4)
  }

  var needsRefill: Bool { queues.indices.contains(where: isLow) }

  var refills: [Refill] {
    queues.indices.filter(isLow).prefix(Self.refillsPerSweep).map {
      let queue: SagaQueue = queues[$0].head.queue
      let prefix: Bytes = Self.prefix(of: queue)
      var range = KeyRange(from: prefix, to: KeyOrder.end(ofPrefix: prefix))
      if let last = queues[$0].horizon {
        range.advance(past: last.key(in: queue), descending: false)
      }
      return Refill(queue: queue, range: range, limit: headLimit - queues[$0].head.places.count)
    }
  }

  private static func prefix(of queue: SagaQueue) -> Bytes {
    var writer = ByteWriter()
    queue.encode(into: &writer)
    return writer.take()
  }

  /// The queue must be as it was when `refills` was read.
  mutating func add(_ refill: Refill) {
    let (at, exists) = find(refill.queue)
    guard exists else { return }
    queues[at].head.places += refill.places
    queues[at].horizon = refill.places.last ?? queues[at].horizon
    queues[at].isComplete = refill.isComplete
    count(0, at: at)
  }

  // MARK: Updates

  var hasChanges: Bool { !changed.isEmpty }

  /// Returns the heads of the queues that have changed since the last call, or of all queues.
  mutating func takeChanges(includingAll: Bool) -> [QueueHead] {
    defer { changed = [] }
    return (includingAll ? queues.map(\.head.queue) : changed).map { queue in
      let (at, exists) = find(queue)
      guard exists else { return QueueHead(queue: queue, count: 0) }
      let places = Array(queues[at].head.places.prefix(Self.reportedPlaces))
      return QueueHead(queue: queue, count: queues[at].head.count, places: places)
    }
  }
}
