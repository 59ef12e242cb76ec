internal import KVNodeCore
internal import KVWire

/// The input queue of a node's event loop. Each iteration takes all queued inputs at once.
struct TurnQueue {
  private var waiting: [LoopInput] = []
  /// A spare buffer, kept so that its capacity is reused.
  private var running: [LoopInput] = []
  private(set) var isScheduled = false

  var isEmpty: Bool { waiting.isEmpty }

  mutating func append(_ input: consuming LoopInput) { waiting.append(input) }

  /// Chooses the worst order for a lease after a pause. The timer fires first, and the clients are
  /// served before any peer's message can report a later term.
  mutating func servePeersLast() {
    func isFromPeer(_ input: LoopInput) -> Bool {
      if case .core(.frame(_, let frame)) = input { frame.type == .peer } else { false }
    }
    waiting = [.tick] + waiting.filter { !isFromPeer($0) } + waiting.filter(isFromPeer)
  }

  mutating func scheduled() { isScheduled = true }
  /// Records that the scheduled iteration is about to run.
  mutating func due() { isScheduled = false }

  /// Removes and returns all queued inputs. Pass the array to `end` afterwards so that it is
  /// reused.
  mutating func begin() -> [LoopInput] {
    var inputs: [LoopInput] = []
    swap(&inputs, &running)
    swap(&inputs, &waiting)
    return inputs
  }

  mutating func end(_ inputs: consuming [LoopInput]) {
    inputs.removeAll(keepingCapacity: true)
    running = inputs
  }

  mutating func removeAll() { self = TurnQueue() }
}
