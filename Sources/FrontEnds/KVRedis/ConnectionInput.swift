internal import KVBase
internal import KVLoop
internal import KVRESP
internal import KVRedisStore

/// Limits how far a connection reads ahead, and how long it waits for the rest of a request.
struct ConnectionInput {
  private let connection: Connection
  private let order: PipelineOrder
  private(set) var requests = PendingInput()
  private var reads = 0
  private(set) var isPaused = false
  /// Runs while the server waits for the rest of a request.
  private var timer: LoopTimer?

  init(_ connection: Connection, order: PipelineOrder) {
    self.connection = connection
    self.order = order
  }

  mutating func append(_ bytes: Bytes) {
    requests.append(bytes)
    reads += 1
  }

  mutating func next(limits: RESPLimits) throws(RESPError) -> PendingInput.Request? {
    let request = try requests.next(limits: limits)
    if request != nil { stopTimer() }
    return request
  }

  mutating func putBack(_ request: PendingInput.Request) { requests.putBack(request) }

  mutating func removeAll() {
    requests = PendingInput()
    stopTimer()
  }

  mutating func stopTimer() { timer.take()?.close() }

  mutating func limitIncompleteRequest(to timeout: TimeAmount, onTimeout: @escaping () -> Void) {
    guard timer == nil else { return }
    timer = LoopTimer(loop: connection.loop, onTimeout)
    timer?.start(after: timeout)
  }

  mutating func updatePause(isAuthenticated: Bool, awaitsReply: Bool) {
    let isLarge = connection.isCongested && isAuthenticated
    let limit = isLarge ? RedisLimits.congestedReadAheadBytes : RedisLimits.readAheadBytes
    // The end of the input closes the connection. A one-shot client such as `nc` ends its input
    // right after its first write, so read no further until that write has been answered.
    let pauses = requests.unparsedBytes >= limit || (reads == 1 && awaitsReply)
    guard pauses != isPaused else { return }
    isPaused = pauses
    if !pauses { order.readingResumed() }
    pauses ? connection.pauseReading() : connection.resumeReading()
  }
}
